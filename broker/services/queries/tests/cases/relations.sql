-- Inner queries, OVER, sets, and joins on any condition.

-- case: Each construct gives the rows of the usual SQL
-- stream: s (id INT, g STRING, x INT)
-- value: {"id":1,"g":"a","x":3}
-- value: {"id":2,"g":"a","x":1}
-- value: {"id":3,"g":"b","x":null}
-- value: {"id":4,"g":null,"x":3}
-- table: t (g STRING PRIMARY KEY, m INT)
-- record: a {"g":"a","m":1}
-- record: c {"g":"c","m":null}
SELECT 1 + 1 AS v; -- rows: [2]
SELECT id * 2 AS twice, twice + 1 AS v FROM s WHERE twice > 6; -- rows: [9] -- only: declared
WITH j AS (SELECT * FROM s JOIN t ON s.g = t.g) SELECT id + m AS v FROM j WHERE t_g = 'a' ORDER BY v; -- rows: [2,3]
  -- only: declared
SELECT LAG(id) OVER w AS v FROM s WINDOW w AS (ORDER BY x DESC) QUALIFY ROW_NUMBER() OVER w = 1; -- rows: [null]
SELECT id AS v FROM s WHERE id IN ((SELECT 1) UNION (SELECT ((SELECT 1) + 1))) ORDER BY v; -- rows: [1,2]
SELECT id AS v FROM s ORDER BY x DESC NULLS FIRST, id LIMIT 2 OFFSET 1; -- rows: [1,4]
SELECT DISTINCT x AS v FROM s ORDER BY v; -- rows: [1,3,null]
SELECT COUNT(*) AS v FROM t WHERE m > 0; -- rows: [1]
SELECT MAX(k) AS v FROM (SELECT COUNT(*) AS k FROM s WHERE id > 9); -- rows: [0] -- stored: [0]
WITH a (v) AS (SELECT g FROM t) SELECT * FROM a UNION SELECT g FROM s ORDER BY v; -- rows: ["a","b","c",null]
SELECT x AS v FROM s EXCEPT ALL SELECT 3 ORDER BY v; -- rows: [1,3,null]
SELECT x AS v FROM s INTERSECT SELECT m FROM t ORDER BY v; -- rows: [1,null]
SELECT x IN (SELECT m FROM t) AS v FROM s ORDER BY id; -- rows: [null,true,null,null]
SELECT id AS v FROM s WHERE NOT EXISTS (SELECT * FROM t WHERE t.g = s.g) ORDER BY v; -- rows: [3,4]
SELECT (SELECT COUNT(*) FROM s WHERE s.g = t.g) AS v FROM t ORDER BY g; -- rows: [2,0]
SELECT id AS v FROM t LEFT JOIN s ON s.g = t.g AND x > m ORDER BY v; -- rows: [1,null]
SELECT g AS v FROM s FULL JOIN t USING (g) ORDER BY v; -- rows: ["a","a","b","c",null]
SELECT a.id * 10 + b.id AS v FROM s a, s b WHERE a.x < b.x ORDER BY v; -- rows: [21,24]
SELECT SUM(id) AS v FROM s GROUP BY ROLLUP (x) ORDER BY GROUPING(x), x; -- rows: [2,5,3,10]
SELECT SUM(id) OVER (ORDER BY id ROWS BETWEEN 1 PRECEDING AND 1 FOLLOWING) AS v FROM s; -- rows: [3,6,9,7]
SELECT DISTINCT WINDOWEND - WINDOWSTART + 0 * COUNT(*) AS v FROM s WINDOW TUMBLING (SIZE 1 SECOND)
  WHERE g IN (SELECT g FROM t);
  -- rows: [1000]
SELECT SUM(COUNT(*)) OVER (ORDER BY x) AS v FROM s GROUP BY x ORDER BY x; -- rows: [1,3,4]

-- A refusal names the construct, and a way round it.
SELECT (SELECT x FROM s); -- error: has several rows
SELECT id FROM s WHERE EXISTS (SELECT * FROM t) EMIT CHANGES; -- error: EXISTS: write value IN
SELECT (SELECT MAX(m) FROM t) FROM s EMIT CHANGES; -- error: a query as a value: join
SELECT LEAD(x) OVER (ORDER BY ROWTIME) FROM s EMIT CHANGES; -- error: LEAD needs later rows
SELECT SUM(x) OVER (ORDER BY id) FROM s EMIT CHANGES; -- error: begin ORDER BY with ROWTIME
SELECT RANK() OVER (ORDER BY m) FROM t EMIT CHANGES; -- error: QUALIFY
SELECT id FROM s ORDER BY id LIMIT 1 OFFSET 1 EMIT CHANGES; -- error: OFFSET: number the rows
SELECT id FROM s JOIN t ON x < m EMIT CHANGES; -- error: needs an equality
SELECT id FROM s ORDER BY id LIMIT 10001 EMIT CHANGES; -- error: at most 10000 rows

-- case: ANY, SOME and ALL with a query
-- stream: l (id INT, k INT)
-- value: {"id":1,"k":1}
-- value: {"id":2,"k":2}
-- value: {"id":3,"k":3}
-- value: {"id":4,"k":null}
-- stream: r (id INT, k INT)
-- value: {"id":1,"k":2}
-- value: {"id":2,"k":1}
-- value: {"id":2,"k":3}
-- value: {"id":3,"k":null}
SELECT id AS v FROM l WHERE k > SOME (SELECT k FROM r WHERE id = 1 UNION SELECT 7); -- rows: [3]
SELECT id AS v FROM r GROUP BY id HAVING COUNT(*) >= ALL (SELECT COUNT(*) FROM r GROUP BY id); -- rows: [2]
SELECT id AS v FROM l WHERE (id, k + 1) = ANY (SELECT id, k FROM r) ORDER BY id; -- rows: [1,2]
SELECT id AS v FROM l WHERE id <> ALL ((SELECT 1) UNION (SELECT 2)) AND k + 1 < ALL (SELECT 5.5); -- rows: [3]
SELECT all > any AS v FROM (SELECT 2 AS all, 1 AS any); -- rows: [true]
CREATE TABLE both AS SELECT COUNT(*) AS v FROM l WHERE k = ANY (SELECT id FROM r);
SELECT v FROM both; -- rows: [3]

-- A query in an expression that cannot run names the construct, and a way round it.
SELECT (SELECT MAX(l.k) FROM r LIMIT 1) FROM l; -- error: only columns of the outer query
SELECT id FROM l WHERE 1 < (SELECT COUNT(*) FROM r HAVING SUM(l.k + 1) > 0); -- error: only columns of the outer query
SELECT id FROM l x WHERE EXISTS (SELECT 1 FROM r WHERE EXISTS (SELECT 1 FROM r y WHERE y.k = x.k));
  -- error: x.k is an outer column two levels up
SELECT id FROM l x WHERE EXISTS (SELECT 1 FROM (SELECT k FROM r WHERE r.k = x.k)); -- error: two levels up
SELECT id FROM l WHERE EXISTS (SELECT 1 FROM r WHERE z.k = 1); -- error: no source z
SELECT k + ANY (SELECT k FROM r) FROM l; -- error: ANY needs a comparison
SELECT k > ALL (SELECT id, k FROM r) FROM l; -- error: select one column
SELECT k > ALL (SELECT ARRAY[k] FROM r) FROM l; -- error: write CAST -- only: declared
SELECT k FROM l WHERE k > ALL (SELECT k FROM r) EMIT CHANGES; -- error: ANY and ALL, except = ANY and <> ALL
CREATE STREAM s AS SELECT k / (SELECT SUM(k) FROM l) AS part FROM l; -- error: For a share of the total
CREATE STREAM s AS SELECT k / SUM(k) OVER () AS part FROM l; -- error: SUM with OVER needs ORDER BY
CREATE TABLE s AS SELECT id, COUNT(*) / SUM(COUNT(*)) OVER () AS part FROM l GROUP BY id; -- error: share of the total
SELECT (SELECT MAX(l.k + r.k) FROM r) AS v FROM l ORDER BY id; -- rows: [4,5,6,null]
CREATE TABLE shares AS SELECT id, 100 * n / total AS v FROM (SELECT id, SUM(k) AS n, 1 AS one FROM r GROUP BY id) a
  JOIN (SELECT 1 AS one, SUM(k) AS total FROM r GROUP BY one) b ON a.one = b.one;
SELECT v FROM shares ORDER BY id; -- rows: [33,66,null] -- only: declared

-- case: The last records decide what a name means among undeclared fields
-- stream: sales
-- value: {"id":1,"buyer":"a","amount":5}
-- value: {"id":2,"buyer":"b","amount":7}
-- stream: users
-- value: {"id":"a","name":"Ana"}
-- stream: empty
SELECT name || amount AS v FROM sales s JOIN users u ON buyer = u.id; -- rows: ["Ana5"]
SELECT name || amount AS v FROM (SELECT s.*, u.name FROM sales s JOIN users u ON buyer = u.id); -- rows: ["Ana5"]
SELECT s_amount AS v FROM (SELECT * FROM sales s JOIN users u ON buyer = u.id); -- rows: [5]
SELECT id AS v FROM sales WHERE NOT EXISTS (SELECT 1 FROM users WHERE id = buyer); -- rows: [2]
SELECT -amount AS loss, RANK() OVER (ORDER BY loss) AS v FROM sales ORDER BY id; -- rows: [2,1]
SELECT SUM(amount) AS n, RANK() OVER (ORDER BY n DESC) AS v FROM sales GROUP BY id ORDER BY id; -- rows: [2,1]
SELECT -id AS amount, SUM(amount) OVER () AS v FROM sales; -- rows: [12,12]
SELECT id FROM sales s JOIN users u ON buyer = u.id; -- error: write s.id or u.id
SELECT amount FROM (SELECT * FROM sales s JOIN users u ON buyer = u.id); -- error: write s_amount or u_amount
SELECT amount FROM sales s JOIN empty e ON s.id = e.id; -- error: write s.amount or e.amount

-- case: A join says which rows of a table it sees
CREATE TABLE people (id STRING PRIMARY KEY, name STRING);
CREATE STREAM posts (author STRING);
INSERT INTO people (ROWTIME, id, name) VALUES (1, 'a', 'old'), (1, 'b', 'gone');
INSERT INTO posts (ROWTIME, author) VALUES (2, 'a'), (2, 'b');
UPDATE people SET name = 'new' WHERE name = 'old';
DELETE FROM people WHERE name LIKE 'g%';
SELECT u.name AS v FROM posts p JOIN people u FOR CURRENT ROWS ON u.id = p.author; -- rows: ["new"]
SELECT u.name AS v FROM posts p LEFT JOIN people u FOR CURRENT ROWS ON u.id = p.author ORDER BY v; -- rows: ["new",null]
SELECT u.name AS v FROM posts p JOIN people FOR SYSTEM_TIME AS OF p.ROWTIME u ON u.id = p.author ORDER BY v;
  -- rows: ["gone","old"]
