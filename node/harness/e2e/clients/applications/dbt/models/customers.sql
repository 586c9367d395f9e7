{{ config(materialized='table', indexes=[{'columns': ['customer'], 'unique': true}]) }}
select customer, count(*) as orders, sum(amount) as total from {{ ref('orders') }} group by 1
