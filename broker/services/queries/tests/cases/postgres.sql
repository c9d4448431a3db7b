-- The forms of PostgreSQL, and the types of mirrored tables. The tests of mirrors compare more with a real server.

-- case: A name can have a schema
-- table: orders (id INT PRIMARY KEY, n INT)
-- record: 1 {"id":1,"n":5}
-- table: billing.Orders
-- record: 1 {"id":1,"n":7}
SELECT public.orders.n AS v FROM public.orders; -- rows: [5]
SELECT billing.orders.n + orders.id AS v FROM billing.orders; -- rows: [8]
SELECT "billing"."Orders"."n" AS v FROM BILLING."Orders"; -- rows: [7]
WITH orders AS (SELECT 1 AS n) SELECT n AS v FROM public.orders; -- rows: [5]
SELECT n FROM billing."orders"; -- error: did you mean "billing.Orders"?
SELECT o.address.city FROM orders o; -- error: write -> before a field
SELECT n FROM billing.orders-2; -- error: write "billing.orders-2"

-- case: ANY and ALL take an array
-- stream: x (id INT, n INT, ns INT[])
-- value: {"id":1,"n":1,"ns":[1,null]}
-- value: {"id":2,"n":2,"ns":[1,null]}
-- value: {"id":3,"ns":[]}
-- value: {"id":4,"n":2}
-- value: {"id":5,"n":2,"ns":[3,4]}
SELECT id, n = ANY(ns) AS v FROM x; -- rows: [true, null, false, null, false]
SELECT id, n <> ALL(ns) AS v FROM x; -- rows: [false, null, true, null, true]
SELECT id, n < ALL(ns) AS v FROM x; -- rows: [false, false, true, null, true]
SELECT id, n > SOME(ns) AS v FROM x; -- rows: [null, true, false, null, false]
SELECT id, n = ANY('{1, NULL}') AS v FROM x; -- rows: [true, null, null, null, null]
SELECT id, n = ANY('{}'::int[]) AS v FROM x; -- rows: [false, false, false, false, false]
SELECT id AS v FROM x WHERE n <> ALL(ARRAY[2, 3]); -- rows: [1]
SELECT id AS v FROM x WHERE id = ANY(?::bigint[]); -- params: [[2, "5"]] -- rows: [2, 5]
SELECT id AS v FROM x WHERE id <> ALL(?::int[]) AND id > ALL(?); -- params: [[], [1, 3]] -- rows: [4, 5]
SELECT 'b "c' = ANY('{a, "b \"c"}') AS v; -- rows: [true]
SELECT n + ANY(ns) FROM x; -- error: no function ANY

-- case: Arrays and JSON contain others
-- stream: x (id INT, tags TEXT[], data JSON)
-- value: {"id":1,"tags":["a","b",null],"data":{"a":1.0,"b":[{"c":1,"d":2},3],"e":null}}
-- value: {"id":2,"tags":[],"data":["a",[1]]}
-- value: {"id":3}
SELECT id, tags @> ARRAY['b', 'a', 'a'] AS v FROM x; -- rows: [true, false, null]
SELECT id, tags <@ '{a,b,NULL}' AS v FROM x; -- rows: [false, true, null] -- only: declared
SELECT id, tags && ARRAY[NULL, 'z'] AS v FROM x; -- rows: [false, false, null]
SELECT id, tags && ? AS v FROM x; -- params: [["b", "z"]] -- rows: [true, false, null]
SELECT id, CARDINALITY(COALESCE(tags, '{}')) AS v FROM x; -- rows: [3, 0, 0] -- only: declared
SELECT id, data @> '{"a": 1, "b": [{"d": 2}], "e": null}' AS v FROM x; -- rows: [true, false, null]
SELECT id, data @> '{"b": 3}'::jsonb OR data @> '{"z": null}' OR data @> '[1]' AS v FROM x; -- rows: [false, false, null]
-- warning: no field z
SELECT id, '"a"' <@ data AS v FROM x; -- rows: [false, true, null]
SELECT id, data @> ? AS v FROM x; -- params: [{"a": 1}] -- rows: [true, false, null]
SELECT data @> 'a' FROM x; -- error: the string is not JSON

-- case: A number with too many digits is rounded to its column, and an upsert gets its remedy
-- table: x (id INT PRIMARY KEY, n DECIMAL(28, 11))
-- record: 1 {"id":1,"n":12345678901234567.123456789012345678901234}
-- record: 2 {"id":2,"n":-99999999999999998.999999999995000000000001}
-- record: 3 {"id":3,"n":99999999999999998.999999999994999999999999}
SELECT id, n::TEXT AS v FROM x ORDER BY id;
  -- rows: ["12345678901234567.12345678901", "-99999999999999999.00000000000", "99999999999999998.99999999999"]
  -- only: declared
INSERT INTO x VALUES (1, 2) ON CONFLICT ON CONSTRAINT x_pkey DO NOTHING; -- error: name the key columns

-- case: A tilde matches a regular expression
-- stream: x (s STRING)
-- value: {"s":"Ab\nc"}
SELECT ARRAY[s ~ 'b.c$', s ~ '^a', s ~* '^a', s !~ '^a', s !~* ?, NULL ~ 'a'] AS v FROM x;
  -- params: ["^a"]
  -- rows: [[true, false, true, true, false, null]]
SELECT 'a' || s ~ '^aA' AND NOT s ~ 'z' AS v FROM x; -- rows: [true]

-- case: The columns of a table follow its key into a group, and become JSON
-- table: shops (id INT PRIMARY KEY, name STRING, since DATE)
-- mirrored: id int4
-- record: 1 {"id":1,"name":"Fig","since":"2026-01-31"}
-- record: 2 {"id":2}
-- table: items (shop INT PRIMARY KEY, n INT PRIMARY KEY, price DOUBLE)
-- mirrored: shop int4
-- record: [1,1] {"shop":1,"n":1,"price":2.5}
-- record: [1,2] {"shop":1,"n":2}
SELECT s.id, s.name || COUNT(i.n) AS v FROM shops s LEFT JOIN items i ON i.shop = s.id GROUP BY s.id ORDER BY s.name;
  -- rows: ["Fig2", null]
SELECT price FROM items GROUP BY shop; -- error: price differs within a group
SELECT name FROM shops GROUP BY ROLLUP (id); -- error: name differs within a group
SELECT s.id, COALESCE(JSON_AGG(i ORDER BY i.n DESC) FILTER (WHERE i.n > 0), '[]') AS v
FROM shops s LEFT JOIN items i ON i.shop = s.id GROUP BY s.id ORDER BY 1;
  -- rows: [[{"shop":1,"n":2,"price":null}, {"shop":1,"n":1,"price":2.5}], []]
SELECT s.id, JSONB_AGG(i) AS v FROM shops s LEFT JOIN items i ON i.shop = s.id WHERE s.id = 2 GROUP BY s.id; -- rows: [[null]]
SELECT JSON_AGG(id) AS v FROM shops WHERE id > 2; -- rows: [null] -- stored: [null]
SELECT id, JSON_BUILD_OBJECT('name', name, id, since, 'more', '[]'::json) AS v FROM shops ORDER BY id;
  -- rows: [{"name":"Fig","1":"2026-01-31","more":[]}, {"name":null,"2":null,"more":[]}]
SELECT JSON_BUILD_OBJECT('a'); -- error: needs a value after each name

-- case: A stream sees the current rows of a mirrored table
-- stream: views (shop INT)
-- value: {"shop":1}
-- table: shops (id INT PRIMARY KEY, name STRING)
-- mirrored: id int4
-- record: 1 {"id":1,"name":"Fig"}
UPDATE shops SET name = 'Oak';
SELECT s.id, s.name AS v FROM views JOIN shops s ON s.id = shop GROUP BY s.id; -- rows: ["Oak"]
CREATE TABLE t AS SELECT s.id, s.name FROM views JOIN shops s ON s.id = shop GROUP BY s.id; -- error: differs within a group

-- case: The types that SQL lacks give the rows of PostgreSQL, or a warning
-- table: t (id STRING PRIMARY KEY, s STRING, mail STRING, at TIMESTAMP, ms TIMESTAMP, local TIMESTAMP, code STRING, span STRING, j JSON)
-- mirrored: id uuid, s enum:state, mail citext, at timestamptz, ms timestamptz 3, local timestamp, code bpchar 7, span interval, j jsonb
-- record: a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11 {"s":"new","mail":"A@b","at":"2026-01-31T12:00:00.000500Z","ms":0,"local":"1970-01-01T02:00:00.000500Z","code":"ab ","span":"01:00:00","j":{"a":[1]}}
SELECT s AS v FROM t WHERE id = 'A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11'::uuid AND s = 'new'::public.state; -- rows: ["new"]
SELECT s AS v FROM t WHERE id = ANY(?::uuid[]) AND s = ANY('{new}'::state[]); -- params: [["A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11"]] -- rows: ["new"]
SELECT s AS v FROM t WHERE UPPER(id)::uuid = id AND ARRAY[id] = SPLIT(UPPER(id), ',')::uuid[]; -- rows: ["new"]
SELECT s AS v FROM t WHERE id IN ('a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11', 'A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11'); -- rows: ["new"]
SELECT s FROM t WHERE id = 'abc'::uuid; -- error: invalid uuid 'abc'
SELECT s::stat FROM t; -- error: no type stat
SELECT CAST(s AS STRNG) FROM t; -- error: did you mean STRING?
SELECT s AS v FROM t ORDER BY 1; -- rows: ["new"] -- warning: s has the enum state, but is ordered by its text
SELECT s AS v FROM t ORDER BY s::TEXT; -- rows: ["new"]
SELECT MAX(e) AS v FROM (SELECT COALESCE(s, 'old') AS e FROM t); -- rows: ["new"] -- warning: has the enum state
SELECT s AS v FROM t WHERE LOWER(s)::state > 'a'; -- rows: ["new"] -- warning: has the enum state
SELECT RANK() OVER (ORDER BY s) AS v FROM t; -- rows: [1] -- warning: has the enum state
CREATE TABLE copy AS SELECT id, s FROM t;
SELECT ARRAY_AGG(1 ORDER BY s) AS v FROM copy; -- rows: [[1]] -- warning: has the enum state
SELECT s AS v FROM t WHERE mail = 'a@b'; -- rows: [] -- warning: mail has the type citext
SELECT COUNT(*) AS v FROM t GROUP BY mail; -- rows: [1] -- warning: mail has the type citext
SELECT s AS v FROM t WHERE LOWER(mail) = 'a@b' AND mail ILIKE 'a%' AND mail IS NOT NULL; -- rows: ["new"]
SELECT a.s AS v FROM t a JOIN t b ON a.at = b.at; -- rows: ["new"] -- warning: has microseconds
SELECT a.s AS v FROM t a JOIN t b USING (local); -- rows: ["new"] -- warning: has microseconds
SELECT s AS v FROM t WHERE at IN (SELECT MAX(at) FROM t); -- rows: ["new"] -- warning: has microseconds
SELECT a.s AS v FROM t a JOIN t b ON a.ms = b.ms WHERE a.at > '2026-01-01' AND a.at > a.local; -- rows: ["new"]
SELECT local AT TIME ZONE 'Europe/Berlin' AS v FROM t; -- rows: [3600000]
SELECT s AS v FROM t WHERE code = 'ab'; -- rows: [] -- warning: write RTRIM(code)
SELECT s AS v FROM t WHERE span > '30 minutes' AND span < '2 hours'; -- rows: ["new"]
SELECT s AS v FROM t ORDER BY span; -- rows: ["new"] -- warning: write span::INTERVAL
SELECT s AS v FROM t WHERE j = '{"a": [1.0]}' AND j->'a' = '[1]'::jsonb; -- rows: ["new"]
SELECT local + span AS v FROM t GROUP BY id, mail; -- rows: [10800000]
SELECT j->'a' || '2' AS v FROM t; -- rows: ["[1]2"] -- warning: write JSONB_CONCAT
