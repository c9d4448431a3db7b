CREATE TABLE shop_orders (id STRING PRIMARY KEY, customer STRING, product STRING, status STRING);
CREATE STREAM shop_clicks (customer STRING KEY, product STRING);
INSERT INTO shop_orders VALUES ('o-1', 'ana', 'figs', 'packed'), ('o-2', 'ben', 'kiwis', 'packed');
