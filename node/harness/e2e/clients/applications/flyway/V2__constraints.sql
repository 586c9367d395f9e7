ALTER TABLE orders ALTER total TYPE numeric(8, 2), ADD CONSTRAINT of_customer FOREIGN KEY (customer) REFERENCES customers;
CREATE INDEX ON orders (customer, id DESC) WHERE state = 'new';
