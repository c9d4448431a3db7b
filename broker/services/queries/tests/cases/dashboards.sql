-- The SQL of dashboards: series, arrays as rows, DISTINCT ON, and the values that pages send.

-- case: Orders with an earlier row and a deleted one
CREATE TABLE orders (id STRING PRIMARY KEY, status STRING, n INT, tags ARRAY<STRING>, at TIMESTAMP) WITH (PARTITIONS=1);
INSERT INTO orders VALUES ('a', NULL, NULL, ARRAY['old'], NULL), ('x', NULL, NULL, ARRAY['gone'], NULL);
INSERT INTO orders VALUES ('a', 'open', 1, ARRAY['red', 'big'], '2026-01-01 00:00:30'),
  ('b', 'paid', 2, ARRAY['red'], '2026-01-01 00:02:30'), ('c', 'open', 3, ARRAY[], '2026-01-01 00:02:40'),
  ('d', NULL, 4, NULL, NULL);
DELETE FROM orders WHERE id = 'x';
CREATE TABLE labels (tag STRING PRIMARY KEY, label STRING) WITH (PARTITIONS=1);
INSERT INTO labels VALUES ('red', 'Red');
-- stream: carts
-- value: {"who":"ana","items":[{"n":2,"sizes":[1,2]},{"n":5,"sizes":[3]}],"tags":["red","big"]}
-- value: {"who":"bo"}

-- A series has its numbers or times, up to its limit.
SELECT * FROM GENERATE_SERIES(1, 3) v; -- rows: [1,2,3]
SELECT generate_series AS v FROM GENERATE_SERIES(5, 0, -2); -- rows: [5,3,1]
SELECT s.v FROM GENERATE_SERIES(0, 1, 0.5) AS s (v); -- rows: [0.0,0.5,1.0]
SELECT v FROM GENERATE_SERIES(1, 0) v; -- rows: []
SELECT v FROM GENERATE_SERIES(1, NULL) v; -- rows: []
SELECT v FROM GENERATE_SERIES(1, 2, 0) v; -- rows: [] -- warning: the step is 0
SELECT v FROM GENERATE_SERIES(?, ?) v; -- params: [1,"2"] -- rows: [1,2]
SELECT COUNT(*) AS v FROM GENERATE_SERIES(9223372036854775806, 9223372036854775807); -- rows: [2]
SELECT v / 1000000000000000000 AS v
  FROM GENERATE_SERIES(-9000000000000000000, 9000000000000000000, 6000000000000000000) v;
  -- rows: [-9,-3,3,9]
SELECT COUNT(*) AS v FROM GENERATE_SERIES(1e308, -1e308, -1e308); -- rows: [3]
SELECT COUNT(*) AS v FROM GENERATE_SERIES(1, 100000); -- rows: [100000]
SELECT v FROM GENERATE_SERIES(3, (SELECT MAX(n) FROM orders)) v; -- rows: [3,4]
SELECT DAY(t) AS v FROM GENERATE_SERIES('2026-01-31', '2026-03-31', '1 month') t; -- rows: [31,28,31]
SELECT COUNT(*) AS v FROM labels, GENERATE_SERIES(CURRENT_DATE - 6, CURRENT_DATE, INTERVAL '1' DAY); -- rows: [7]
SELECT COUNT(id) AS v FROM GENERATE_SERIES('2026-01-01', '2026-01-01 00:03', INTERVAL '1' MINUTE) m
  LEFT JOIN orders ON DATE_TRUNC('minute', at) = m GROUP BY m ORDER BY m;
  -- rows: [1,0,2,0]
SELECT COUNT(id) AS v FROM GENERATE_SERIES(DATE '2025-12-31', DATE '2026-01-01', '1 day') d
  LEFT JOIN orders ON DATE(at) = d GROUP BY d ORDER BY d;
  -- rows: [0,3]
SELECT v FROM orders o, GENERATE_SERIES(3, o.n) v ORDER BY v; -- rows: [3,3,4]
SELECT * FROM GENERATE_SERIES(0, 100000); -- error: use a larger step
SELECT * FROM GENERATE_SERIES(NOW(), NOW()); -- error: needs a step
SELECT * FROM GENERATE_SERIES(NOW(), NOW(), '1 dya'); -- error: invalid step
SELECT * FROM GENERATE_SERIES(NOW(), NOW(), 5); -- error: an interval is expected
SELECT * FROM GENERATE_SERIES(1, 2) EMIT CHANGES; -- error: run the query once

-- The elements of arrays become rows of tables and streams.
SELECT EXPLODE(tags) AS v FROM orders ORDER BY v; -- rows: ["big","red","red"]
SELECT EXPLODE(tags) AS v FROM orders WHERE n > 1; -- rows: ["red"]
SELECT COUNT(*) AS v FROM orders GROUP BY EXPLODE(tags) ORDER BY v; -- rows: [1,2]
CREATE TABLE plain WITH (KAFKA_TOPIC='orders');
SELECT *, EXPLODE(tags) AS v FROM plain WHERE ROWKEY = 'a'; -- rows: ["red","big"]
SELECT COUNT(*) AS v FROM HOP(orders, at, INTERVAL '1' MINUTE, INTERVAL '3' MINUTE)
  GROUP BY window_start ORDER BY window_start;
  -- rows: [1,1,3,2,2]
SELECT id || tag AS v FROM orders CROSS JOIN UNNEST(tags) AS t (tag) ORDER BY v; -- rows: ["abig","ared","bred"]
SELECT id AS v FROM orders, UNNEST(tags) tag WHERE tag = 'red' AND n > 1; -- rows: ["b"]
SELECT COUNT(*) AS v FROM (SELECT * FROM orders) o, LATERAL UNNEST(o.tags); -- rows: [3]
SELECT v FROM orders LEFT JOIN UNNEST(tags) WITH ORDINALITY t (tag, v) ON TRUE ORDER BY id, v;
  -- rows: [1,2,1,null,null]
SELECT id AS v FROM orders LEFT JOIN UNNEST(tags) t ON TRUE WHERE t IS NULL ORDER BY v; -- rows: ["c","d"]
SELECT label AS v FROM orders, UNNEST(tags) t LEFT JOIN labels l ON l.tag = t ORDER BY id, t;
  -- rows: [null,"Red","Red"]
SELECT v FROM labels l JOIN orders o ON l.tag = o.tags[1] JOIN UNNEST(o.tags) v ON v <> l.tag; -- rows: ["big"]
SELECT item->n * size AS v FROM carts, UNNEST(items) item, UNNEST(item->sizes) size; -- rows: [2,4,15]
SELECT label AS v FROM carts, UNNEST(tags) t JOIN labels l ON l.tag = t; -- rows: ["Red"]
  -- stored: ["Red"]
SELECT v FROM UNNEST(ARRAY[1, 2], ARRAY['a']) t (n, v); -- rows: ["a",null]
SELECT v FROM UNNEST(?) v; -- params: [["a",1]] -- rows: ["a",1]
CREATE STREAM items AS SELECT item->n AS v FROM carts, UNNEST(items) item;
SELECT v FROM items; -- rows: [2,5]
SELECT t FROM orders, UNNEST(tags) t EMIT CHANGES; -- error: run the query once
SELECT n FROM orders o WHERE EXISTS (SELECT 1 FROM UNNEST(o.tags)); -- error: ARRAY_CONTAINS
SELECT t FROM orders, UNNEST(n) t; -- error: needs an array
SELECT t FROM orders, UNNEST(COLLECT_LIST(n)) t; -- error: is an aggregate
SELECT t FROM orders, UNNEST(ARRAY[n, (SELECT 1)]) t; -- error: in an inner query
SELECT t FROM labels, UNNEST(tags) t, orders; -- error: no column tags
SELECT t FROM orders LEFT JOIN UNNEST(tags) t ON t = 'red'; -- error: ON TRUE

-- DISTINCT ON keeps the first row of each value, after all other clauses.
SELECT DISTINCT ON (status) id AS v FROM orders ORDER BY status, n DESC; -- rows: ["c","b","d"]
SELECT DISTINCT ON (1) status, id AS v FROM orders ORDER BY n DESC LIMIT 2 OFFSET 1; -- rows: ["c","b"]
SELECT COUNT(*) AS v FROM (SELECT DISTINCT ON (status) id FROM orders); -- rows: [3]
SELECT DISTINCT ON (COUNT(*)) SUM(n) AS v FROM orders GROUP BY status ORDER BY COUNT(*), v; -- rows: [2,4]
SELECT DISTINCT ON (status) id AS v FROM orders QUALIFY RANK() OVER (ORDER BY n) > 1 ORDER BY status, n;
  -- rows: ["c","b","d"]
SELECT v FROM (SELECT DISTINCT ON (status) RANK() OVER (ORDER BY n) AS v FROM orders ORDER BY n DESC) WHERE v <= 2;
  -- rows: [2]
SELECT DISTINCT ON (id) EXPLODE(tags) AS v FROM orders ORDER BY id, v; -- rows: ["big","red"]
SELECT DISTINCT ON (ROWTIME) *, who AS v FROM carts ORDER BY ROWTIME DESC; -- rows: ["bo"]
SELECT DISTINCT ON (status) id FROM orders EMIT CHANGES; -- error: QUALIFY ROW_NUMBER()

-- A parameter can choose a page, but warns as the name of a column.
SELECT n AS v FROM orders ORDER BY n LIMIT LEAST(?, 1) OFFSET ? * 2; -- params: [50,1] -- rows: [3]
SELECT n AS v FROM orders ORDER BY n LIMIT ?; -- params: ["2"] -- rows: [1,2]
SELECT tag AS v FROM labels ORDER BY ? DESC; -- params: ["tag"] -- rows: ["red"] -- warning: ORDER BY ? does not sort
SELECT RANK() OVER (ORDER BY 'tag') AS v FROM labels; -- rows: [1] -- warning: ORDER BY 'tag' does not sort
SELECT COUNT(*) AS v FROM orders GROUP BY ?; -- params: ["status"] -- rows: [4] -- warning: does not divide
SELECT n AS v FROM orders ORDER BY CASE ? WHEN 'n' THEN n END DESC LIMIT 1; -- params: ["n"] -- rows: [4]
SELECT n FROM orders LIMIT ?; -- params: [null] -- error: invalid LIMIT
SELECT n FROM orders LIMIT ?; -- params: [1.5] -- error: invalid LIMIT
SELECT n FROM orders LIMIT MINUTE(NOW()); -- error: invalid LIMIT
SELECT n FROM orders OFFSET ? - 1; -- params: [0] -- error: invalid OFFSET

-- A list as a parameter stands for its elements.
SELECT n AS v FROM orders WHERE status IN (?) ORDER BY v; -- params: [["open","paid"]] -- rows: [1,2,3]
SELECT n AS v FROM orders WHERE id = ANY(?) ORDER BY v; -- params: [["a","d"]] -- rows: [1,4]
SELECT n AS v FROM orders WHERE n <> ALL (?); -- params: [[1,"2",4]] -- rows: [3]
SELECT n AS v FROM orders WHERE ROWKEY IN (?) ORDER BY v; -- params: [["a","d"]] -- rows: [1,4]
SELECT who AS v FROM carts WHERE tags IN (?, ?); -- params: [["red","big"],["red"]] -- rows: ["ana"]
SELECT who AS v FROM carts WHERE tags IN (CAST(? AS JSON)); -- params: [["red","big"]] -- rows: ["ana"]
SELECT n AS v FROM orders WHERE id IN (?); -- params: [[]] -- rows: []
SELECT n AS v FROM orders WHERE status IN (?); -- params: [[]] -- rows: []
SELECT COUNT(*) AS v FROM orders WHERE status NOT IN (?) AND NOT status IN (?); -- params: [[],[]] -- rows: [4]
SELECT ARRAY[NULL IN (?), 1 IN (?)] AS v; -- params: [[],[2,null]] -- rows: [[false,null]]
SELECT who AS v FROM carts WHERE who IN (?); -- params: [["bo","cy"]] -- rows: ["bo"]
SELECT n AS v FROM orders WHERE tags IN (?); -- params: [["red"]] -- rows: [2]
SELECT n AS v FROM orders WHERE tags IN (?) AND n IN (?); -- params: [["red"],[1,2]] -- rows: [2]
  -- no-view: write the values in place of ?
SELECT n AS v FROM orders WHERE status = ?; -- params: [["open"]] -- rows: [] -- warning: write IN (?)
SELECT n AS v FROM orders WHERE status IN (?); -- params: [[["open"]]] -- rows: [] -- warning: plain values
SELECT who AS v FROM carts WHERE who IN (LOWER(?)); -- params: [["bo"]] -- rows: [] -- warning: write IN (?)
SELECT who AS v FROM carts WHERE who = ?; -- params: [["bo"]] -- rows: [] -- warning: write IN (?)
SELECT who AS v FROM carts WHERE tags = CAST(? AS JSON); -- params: [["red","big"]] -- rows: ["ana"]
DELETE FROM orders WHERE id = ANY(?); -- params: [[]]
SELECT COUNT(*) AS v FROM orders; -- rows: [4]
DELETE FROM orders WHERE id IN (?); -- params: [["a","b"]]
SELECT id AS v FROM orders ORDER BY v; -- rows: ["c","d"]
DELETE FROM orders WHERE id = ?; -- params: [["c"]] -- error: write IN (?)

-- case: A flat list is one key of several columns
CREATE TABLE pairs (a INT PRIMARY KEY, b INT PRIMARY KEY, v INT) WITH (PARTITIONS=1);
INSERT INTO pairs VALUES (1, 2, 5), (3, 4, 6);
SELECT v FROM pairs WHERE ROWKEY IN (?, ?) ORDER BY v; -- params: [[1,2],[3,4]] -- rows: [5,6]
SELECT v FROM pairs WHERE ROWKEY IN (?); -- params: [[1,2]] -- rows: [5]
SELECT v FROM pairs WHERE ROWKEY IN (?) ORDER BY v; -- params: [[[1,2],[3,4]]] -- rows: [5,6]
