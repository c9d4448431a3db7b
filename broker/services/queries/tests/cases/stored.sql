-- What the statement of a stored result warns of.

-- case: Rows that never leave, and records that write many rows
-- stream: t (page STRING, i INT)
-- stream: u (page STRING, i INT)
CREATE TABLE a AS SELECT page, COUNT(*) AS n FROM t WHERE ROWTIME > NOW() - INTERVAL '6' SECOND GROUP BY page;
  -- warning: rows never leave the result as time passes: use a window
CREATE TABLE b AS SELECT COUNT(*) FILTER (WHERE DATE(ROWTIME) = CURRENT_DATE) AS n FROM t; -- warning: never leave
CREATE TABLE c AS SELECT page FROM t GROUP BY page HAVING MAX(ROWTIME) < UNIX_TIMESTAMP() - 60000;
  -- warning: never leave
CREATE STREAM d AS SELECT page FROM (SELECT page, NOW() - ROWTIME AS age FROM t) WHERE age < 6000;
  -- warning: never leave
CREATE TABLE e AS SELECT page, NOW() AS seen FROM t GROUP BY page;
SELECT COUNT(*) AS v FROM t WHERE ROWTIME > NOW() - INTERVAL '6' SECOND; -- rows: [0] -- stored: [0]
CREATE TABLE f AS SELECT i FROM t ORDER BY i DESC LIMIT 500; -- warning: writes up to 500 records
CREATE TABLE g AS SELECT i FROM (SELECT i, ROW_NUMBER() OVER (PARTITION BY page ORDER BY i DESC) AS place FROM t)
  WHERE place <= 3;
  -- warning: selects no rank
CREATE TABLE h AS SELECT i, place + 1 AS next
  FROM (SELECT i, ROW_NUMBER() OVER (PARTITION BY page ORDER BY i DESC) AS place FROM t) WHERE place <= 3;
CREATE TABLE i AS SELECT i FROM t ORDER BY i DESC LIMIT 1;
CREATE TABLE j AS SELECT i, mean FROM t a JOIN (SELECT page, AVG(i) AS mean FROM t GROUP BY page) m ON m.page = a.page;
  -- warning: joins t with an aggregate of t
CREATE TABLE k AS SELECT i, mean FROM u a JOIN (SELECT page, AVG(i) AS mean FROM t GROUP BY page) m ON m.page = a.page;
CREATE TABLE l AS SELECT n, mean FROM (SELECT page, COUNT(*) AS n FROM t GROUP BY page) a
  JOIN (SELECT page, AVG(i) AS mean FROM t GROUP BY page) m ON m.page = a.page;
