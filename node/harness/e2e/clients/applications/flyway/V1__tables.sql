CREATE TYPE state AS ENUM ('new', 'paid');
CREATE SEQUENCE order_numbers START 1000;
CREATE TABLE customers (id integer GENERATED ALWAYS AS IDENTITY PRIMARY KEY, name varchar(20) NOT NULL);
CREATE TABLE orders (id bigint PRIMARY KEY DEFAULT nextval('order_numbers'), customer integer, total real, state state DEFAULT 'new');
INSERT INTO customers (name) VALUES ('ann');
INSERT INTO orders (customer, total) SELECT id, 9.5 FROM customers;
