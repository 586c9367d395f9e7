CREATE OR REPLACE VIEW open_orders AS SELECT name, state, total FROM orders JOIN customers c ON c.id = customer WHERE state = 'new';
