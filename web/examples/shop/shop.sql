CREATE TABLE shop_products (id INT PRIMARY KEY, name STRING);
CREATE TABLE shop_orders (id INT PRIMARY KEY, shop STRING, product INT, status STRING, total DECIMAL(9, 2));
CREATE STREAM shop_hits (shop STRING KEY, visitor STRING, page STRING);

INSERT INTO shop_products VALUES (1, 'figs'), (2, 'kiwis'), (3, 'plums');
INSERT INTO shop_orders VALUES
  (1, 'ana', 1, 'shipped', 12.50), (2, 'ben', 2, 'packed', 4.20), (3, 'ana', 3, 'shipped', 7.80),
  (4, 'ana', 2, 'shipped', 8.40), (5, 'ana', 1, 'packed', 25.00), (6, 'ana', 3, 'packed', 3.90),
  (7, 'ana', 2, 'new', 16.80), (8, 'ana', 1, 'new', 6.25);
