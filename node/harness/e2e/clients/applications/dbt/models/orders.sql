select id, customer, amount, day from {{ ref('raw_orders') }}
