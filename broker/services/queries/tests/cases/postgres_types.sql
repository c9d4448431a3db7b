-- A query over mirrored tables gives the rows of PostgreSQL, or warns. The tests of mirrors generate more such queries.

-- case: A comparison warns unless both systems read its values in the same way
-- table: t (id STRING PRIMARY KEY, s STRING, mail STRING, at TIMESTAMP, ms TIMESTAMP, local TIMESTAMP, code STRING, span STRING, j JSON)
-- mirrored: id uuid, s enum:state, mail citext, at timestamptz, ms timestamptz 3, local timestamp, code bpchar 7, span interval, j jsonb
-- record: a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11 {"s":"new","mail":"A@b","at":"2026-01-31T12:00:00.000500Z","ms":0,"local":"1970-01-01T02:00:00Z","code":"ab ","span":"01:00:00","j":{"a":[1]}}
SELECT s AS v FROM t WHERE at > '2026-01-31 12:00:00.0001+00'; -- rows: [] -- warning: times are read in milliseconds
SELECT s AS v FROM t WHERE local < '1970-01-01 03:00+02'; -- rows: [] -- warning: and in UTC
SELECT s AS v FROM t WHERE at > ? AND ms = ?; -- params: ["2026-01-31T12:00:00.000+01:00", 0] -- rows: ["new"]
SELECT s AS v FROM t WHERE span = INTERVAL '1 hour'; -- rows: ["new"]
SELECT s AS v FROM t WHERE span::INTERVAL = INTERVAL '1 hour'; -- rows: ["new"]
SELECT code || LENGTH(code) || UPPER(code) AS v FROM t; -- rows: ["ab2AB"]
SELECT a.s AS v FROM t a JOIN t b ON a.code = LEFT(b.code, 2); -- rows: [] -- warning: write RTRIM(a.code)
SELECT mail AS v FROM t UNION SELECT mail FROM t; -- rows: ["A@b"] -- warning: v has the type citext
SELECT ms AT TIME ZONE '+02:00' AS v FROM t; -- rows: [7200000] -- warning: write CONVERT_TZ
SELECT TIMESTAMP '2025-10-26 02:30' AT TIME ZONE 'Europe/Berlin' AS v FROM t; -- rows: [1761442200000]
SELECT EXTRACT(EPOCH FROM span + INTERVAL '1 year')::BIGINT AS v FROM t; -- rows: [31561200]
SELECT ARRAY[code ~ 'b$', REGEXP_LIKE(code, 'b$'), mail ~* '^a'] AS v FROM t; -- rows: [[false, true, true]]

-- case: An operation that is not known to be right warns, also through inner queries and views
-- table: t (id INT PRIMARY KEY, days STRING, r DOUBLE, f DOUBLE, s STRING, wide DECIMAL(28, 10))
-- mirrored: id int4, days daterange, r float4, f float8, wide numeric
-- record: 1 {"days":"[2025-01-01,2025-02-01)","r":0.1,"f":1,"s":"a-b","wide":2.500000000000000000}
CREATE VIEW w AS SELECT id, COALESCE(days, days) AS d FROM t;
SELECT id AS v FROM w WHERE LOWER(d) >= '2026-01-01'; -- rows: [1] -- warning: d has the type daterange
WITH c AS (SELECT days AS d FROM t) SELECT d AS v FROM c WHERE d = '[2025-01-01,2025-01-31]'; -- rows: [] -- warning: d has the type daterange
SELECT id AS v FROM t WHERE days IS NOT NULL AND days::TEXT LIKE '[2025%' AND r < 0.5 AND wide > 0; -- rows: [1]
SELECT id AS v FROM t WHERE r IN (0.1, 0.2); -- rows: [1] -- warning: r has the type float4
SELECT f::TEXT AS v FROM t; -- rows: ["1.0"] -- warning: is not known to give PostgreSQL's result
SELECT REGEXP_REPLACE(s, '[ab]', 'x') AS v FROM t; -- rows: ["x-x"] -- warning: it replaces all matches
SELECT SUBSTRING(s, -1) AS v FROM t; -- rows: ["b"] -- warning: a negative position counts from the end
SELECT s ~ '\bb' AS v FROM t; -- rows: [true] -- warning: give a literal pattern
SELECT SPLIT_INDEX(s, '-', 1) || SUBSTRING(s FROM POSITION('-' IN s) + 1) AS v FROM t; -- rows: ["bb"]

-- case: A quotient has PostgreSQL's digits, or its warning names the cast
-- table: t (id INT PRIMARY KEY, cents BIGINT, price DECIMAL(9, 2), day DATE)
-- mirrored: id int4
-- record: 1 {"cents":1454,"price":-2.50,"day":"2026-01-31"}
-- stream: own (cents BIGINT, price DECIMAL(9, 2), fine DECIMAL(28, 10))
-- value: {"cents":1454,"price":-2.50,"fine":1.00000000004}
SELECT fine = 1 AS v FROM own; -- rows: [true] -- only: declared
SELECT ROUND(SUM(cents) / 100, 2) AS v FROM t; -- rows: [14] -- warning: write CAST(SUM(cents) AS DECIMAL(28,13))
SELECT ROUND(CAST(SUM(cents) AS DECIMAL(28, 13)) / 100, 2) AS v FROM t; -- rows: [14.54]
SELECT n / 3 AS v FROM (SELECT SUM(cents) AS n FROM t); -- rows: [484] -- warning: n / 3 loses digits
SELECT cents / 3 + SUM(id) / 3 AS v FROM t GROUP BY cents; -- rows: [484]
SELECT CEIL(EXTRACT(MONTH FROM day) / 3) AS v FROM t; -- rows: [1]
SELECT id AS v FROM t GROUP BY id HAVING SUM(cents) / 100 > 14; -- rows: [1]
SELECT (price / 100.0)::DOUBLE AS v FROM t; -- rows: [-0.025]
SELECT ROUND((cents * 0.000849)::NUMERIC + 0.0002::NUMERIC, 2) AS v FROM t; -- rows: [1.23]
SELECT ARRAY[ROUND(price)::INT, price::INT, (-price)::INT, (-price)::FLOAT8::INT] AS v FROM t; -- rows: [[-3, -3, 3, 2]]
SELECT ROUND((SELECT MIN(price) FROM t))::INT AS v FROM t; -- rows: [-3]
SELECT ARRAY[ROUND(price)::INT, price::INT, (SUM(cents) / 100)::INT] AS v FROM own GROUP BY price; -- rows: [[-2, -2, 14]] -- only: declared

-- case: Over mirrored tables, JSON, NULL and strings have PostgreSQL's meaning
-- table: t (id INT PRIMARY KEY, j JSON, s STRING, n INT)
-- mirrored: id int4, j jsonb
-- record: 1 {"j":{"p":true},"s":"[1]","n":1}
-- record: 2 {"j":{"p":false},"s":"\t2 ","n":2}
-- record: 3 {"j":{"p":null},"s":"\"a_b\""}
-- record: 4 {"j":{"p":"1"}}
-- record: 5 {"j":{}}
SELECT id, j->'p' = 'true'::jsonb AS v FROM t ORDER BY id; -- rows: [true, false, false, false, null]
SELECT id AS v FROM t WHERE NOT (j->'p' = ?::jsonb) ORDER BY id; -- params: ["true"] -- rows: [2, 3, 4]
SELECT id AS v FROM t WHERE j->'p' IN ('1', 'false'::json) OR j->'p' IS NULL ORDER BY id; -- rows: [2, 5]
SELECT id AS v FROM t WHERE j->'p' = '"1"'::jsonb; -- rows: [4]
SELECT id, s::jsonb AS v FROM t WHERE id < 5 ORDER BY id; -- rows: [[1], 2, "a_b", null]
SELECT j->'p' IS NULL AS v FROM t WHERE id = 3 GROUP BY j->'p' IS NULL; -- rows: [false]
SELECT ROUND(n / 3.0, 1) AS v FROM t WHERE id = 1 GROUP BY n / 3.0, ROUND(n / 3.0, 1); -- rows: [0.3] -- warning: loses digits
SELECT id AS v FROM t WHERE id < 4 ORDER BY n DESC LIMIT 2; -- rows: [3, 2]
SELECT id AS v FROM t WHERE id < 4 ORDER BY n DESC NULLS LAST LIMIT 2; -- rows: [2, 1]
SELECT ARRAY_AGG(id ORDER BY n DESC) AS v FROM t WHERE id < 4; -- rows: [[3, 2, 1]]
SELECT id AS v FROM t WHERE (n, id) > (1, 1); -- rows: [2]
SELECT id AS v FROM t WHERE s LIKE '%\_%' AND 't'::boolean; -- rows: [3]
SELECT ARRAY[TRIM(s), LPAD(s, 2, ''), REPLACE(s, LEFT(s, 0), 'x'), s::VARCHAR(1)] AS v FROM t WHERE id = 2;
  -- rows: [["\t2", "\t2", "\t2 ", "\t"]]

-- case: A stored query rounds a real as PostgreSQL does
-- table: t (id INT PRIMARY KEY, score DOUBLE)
-- mirrored: id int4, score float4
-- record: 1 {"score":2.5}
SELECT id, ARRAY[ROUND(score)::INT, score::INT] AS v FROM t; -- rows: [[2, 2]] -- stored: [[2, 2]]
CREATE TABLE floors AS SELECT id, FLOOR(score) AS v FROM t;

-- case: A read of JSON warns if it is too deep for its correction, or if PostgreSQL can group it differently
-- table: t (id INT PRIMARY KEY, j JSON)
-- mirrored: id int4, j jsonb
-- record: 1 {"j":{"zip":"1"}}
SELECT j->'a'->'a'->'a'->'a'->'a'->'a'->'a'->'a'->'a'->'a'->'a'->'a'->'a'->'a'->'a'->'a'->'a' AS v FROM t WHERE id = 2; -- warning: is not known to give PostgreSQL's result
SELECT '0' || j->>'zip' AS v FROM t; -- rows: ["01"] -- warning: binds tighter
SELECT '0' || (j)->>'zip' AS v FROM t; -- rows: ["01"] -- warning: binds tighter
SELECT '0' || (j->>'zip') AS v FROM t; -- rows: ["01"]
