{% snapshot history %}
{{ config(target_schema='snapshots', unique_key='customer', strategy='check', check_cols='all') }}
select * from {{ ref('customers') }}
{% endsnapshot %}
