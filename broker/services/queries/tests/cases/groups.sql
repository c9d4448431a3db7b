-- Groups, limits and windows.

-- case: A topic without columns has groups, windows and joins
-- stream: quakes
CREATE STREAM writer (net STRING, mag JSON) WITH (KAFKA_TOPIC='quakes');
INSERT INTO writer (ROWTIME, net, mag) VALUES (1000, 'us', 4.5), (2000, 'ak', 2), (3000, 'us', 1.5), (4000, NULL, 7);
SELECT net, COUNT(*) AS n FROM quakes GROUP BY net ORDER BY net;
  -- rows: [{"net":"ak","n":1},{"net":"us","n":2},{"net":null,"n":1}]
SELECT net, COUNT(*) AS n FROM quakes GROUP BY net ORDER BY net DESC;
  -- rows: [{"net":"us","n":2},{"net":"ak","n":1},{"net":null,"n":1}]
SELECT COUNT(*) AS n, SUM(mag) AS s FROM quakes WHERE mag > 9; -- rows: [{"n":0,"s":null}] -- stored: [{"n":0,"s":null}]
SELECT COUNT(*) AS v FROM quakes WHERE mag > 9 HAVING COUNT(*) > 0; -- rows: []
SELECT net AS v FROM quakes ORDER BY mag LIMIT 2; -- rows: ["us","ak"]
SELECT mag AS v FROM quakes LIMIT 1; -- rows: [4.5]
SELECT mag AS v FROM quakes LIMIT 0; -- rows: []
SELECT WINDOWSTART AS a, COUNT(*) AS n FROM quakes WINDOW TUMBLING (SIZE 3 SECONDS) ORDER BY a;
  -- rows: [{"a":0,"n":2},{"a":3000,"n":2}]
SELECT COUNT(*) AS v FROM quakes WINDOW SESSION (2 SECONDS) WHERE net = 'us' GROUP BY net; -- rows: [2]
SELECT a.mag AS a, b.mag AS b FROM quakes a JOIN quakes b WITHIN 2 SECONDS ON a.net = b.net WHERE a.mag > b.mag;
  -- rows: [{"a":4.5,"b":1.5}]

-- case: No record is late for a window, unless the query is stored
CREATE STREAM t (n INT);
INSERT INTO t (ROWTIME, n) VALUES (90000, 1), (5, 1), (90001, 1), (7, 1);
SELECT COUNT(*) AS v FROM t WINDOW TUMBLING (SIZE 1 SECOND, GRACE PERIOD 0 SECONDS); -- rows: [2,2] -- stored: [2]

-- case: The columns of a window function may name its source
CREATE STREAM s (k STRING, at TIMESTAMP);
INSERT INTO s VALUES ('a', '2026-01-01T00:00:30Z');
SELECT k, window_start, COUNT(*) AS v FROM TUMBLE(s, s.at, INTERVAL '1' MINUTE) GROUP BY k, window_start; -- rows: [1]
SELECT k, window_start, COUNT(*) AS v FROM HOP(s, S.at, INTERVAL '1' MINUTE, INTERVAL '2' MINUTE)
  GROUP BY k, window_start;
  -- rows: [1,1]
SELECT k, window_start, COUNT(*) AS v
  FROM TABLE(SESSION(TABLE s PARTITION BY s.k, DESCRIPTOR(s.at), INTERVAL '1' MINUTE)) GROUP BY k, window_start;
  -- rows: [1]
SELECT k, window_start, COUNT(*) AS v FROM SESSION(s PARTITION BY (s.k), s.at, INTERVAL '1' MINUTE)
  GROUP BY k, window_start;
  -- rows: [1]
