"""The queries that frameworks write get no warning, and those that Levada cannot answer as PostgreSQL does get advice."""

from brokers import Mirror
from servers import until
from test_dialect import compare

BLOG = """
CREATE EXTENSION citext;
CREATE TABLE authors (id bigserial PRIMARY KEY, name varchar(50), email varchar(254), country char(2), last_ip inet, joined timestamp);
CREATE TABLE posts (
    id bigserial PRIMARY KEY, author_id bigint, title text, meta jsonb, cents bigint, price numeric(9, 2), score int, rating real,
    day date, created timestamptz, edited timestamptz, took interval, days daterange, qty numeric(36, 18));
CREATE TYPE pair AS (n int, name text);
CREATE TABLE settings (id int PRIMARY KEY, body jsonb, couple pair, size bigint);
CREATE TABLE samples (id int PRIMARY KEY, doc jsonb, uid uuid, f float8, n numeric, big bigint, note text, tags text[], email citext);
CREATE TABLE countries (code char(5) PRIMARY KEY);
CREATE TABLE cities (id int PRIMARY KEY, country varchar(5) REFERENCES countries);

INSERT INTO authors SELECT n, ' Name_' || n, 'User' || n || '@example.com', (ARRAY['pt', 'de'])[n % 2 + 1], ('192.0.2.' || n)::inet,
    timestamp '2025-10-26 00:30' + n * interval '1 h' FROM generate_series(1, 4) n;
INSERT INTO posts SELECT n, n % 4 + 1, 'Post ' || n || '%', jsonb_build_object('private', n % 2 = 0, 'level', nullif(n % 3, 0), 'fee', n / 8.0),
    727 * n, n * 1.25 - 6.25, nullif(n % 5, 0), n / 10.0, date '2026-01-15' + n * 20, timestamptz '2026-01-01 00:00Z' + n * interval '50 h',
    timestamptz '2026-02-01 00:00Z' + n * interval '61 h', n * interval '30 min', '[2025-01-01,2025-02-01)', n * 4e-11
    FROM generate_series(1, 12) n;
INSERT INTO settings VALUES (1, 'null', '(,)', 0), (2, NULL, NULL, 5000000001), (3, '{"a": [1, 2], "b": "[x"}', '(1,a)', 7);
INSERT INTO samples VALUES
    (1, '{"a": "{\\"a\\": 1}", "b": null}', md5('1')::uuid, 0.1, 0.000001, 9007199254740993, 'a 12', '{x,y}', 'A 12'),
    (2, '["a", 1, null]', NULL, 0.2, 1.0000001, 1, chr(160), '{}', 'b'), (3, '"7"', NULL, -0.3, 2, 2, NULL, NULL, NULL);
ALTER TABLE samples ADD words tsvector DEFAULT 'a', ADD zero float8 DEFAULT '-0', ADD early date DEFAULT '0044-03-15 BC';
INSERT INTO countries VALUES ('ab');
INSERT INTO cities VALUES (1, 'ab')
"""

# In the notation of `test_dialect.py`.
QUERIES = r"""
SELECT id FROM posts WHERE (meta -> 'private') = 'true'::jsonb
SELECT id FROM posts WHERE NOT (meta -> 'private' = 'true'::jsonb)
SELECT id FROM posts WHERE NOT (meta -> 'level' = '1'::jsonb AND meta -> 'level' IS NOT NULL)
SELECT id FROM posts WHERE meta -> 'level' IN ('1', '2') AND meta IS NOT NULL AND meta ->> 'private' = 'false'
SELECT id FROM posts WHERE (meta ->> 'fee')::numeric > 0.6255 AND (meta ->> 'private')::boolean AND (meta -> 'fee')::int = 1
SELECT id FROM authors WHERE UPPER(email::text) = UPPER('user1@EXAMPLE.com') OR UPPER(name::text) LIKE UPPER('%e\_2%')
SELECT id FROM posts WHERE title::text LIKE '%1\%' AND created >= '2026-01-01T00:00:00+00:00'::timestamptz AND day < '2026-12-01'::date
SELECT id FROM authors WHERE joined > '2025-10-26 02:00:00.000000' AND last_ip <> '192.0.2.3' AND country IN ('pt', 'de')
SELECT id, joined AT TIME ZONE 'Europe/Berlin' AS a, (joined AT TIME ZONE 'UTC' AT TIME ZONE 'Asia/Tokyo')::date AS b FROM authors
SELECT id, trim(name) || ' <' || email || '> ' || upper(country) AS a, substring(email FROM position('@' IN email) + 1) AS b FROM authors
SELECT id, 'No. ' || lpad(id::text, 5, '0') || ': ' || price AS a, name::varchar(4) AS b FROM posts JOIN (SELECT id, name FROM authors) a USING (id)
SELECT id FROM posts ORDER BY score DESC, id LIMIT 5
SELECT id FROM posts WHERE (score, id) < (3, 7) AND rating >= 0.5 ORDER BY rating DESC, id
SELECT id, round(price) AS a, round(price, 1) AS b, price::int AS c, (price * 100)::bigint AS d, cents / 100 AS e, cents / 100.0 AS f FROM posts
SELECT author_id, round(avg(price)::numeric, 2) AS a, round(sum(price) / count(*), 2) AS b, coalesce(sum(price), 0) AS c FROM posts GROUP BY 1
SELECT round(100.0 * count(score) / count(*), 1) AS a, count(score)::float / nullif(count(*), 0) AS b, sum(cents)::numeric / 100 AS c FROM posts
SELECT author_id, count(*)::numeric / sum(count(*)) OVER () AS a, sum(CASE WHEN score > 2 THEN 1 ELSE 0 END) AS b FROM posts GROUP BY 1
SELECT id, ceil(extract(month FROM day) / 3) AS a, extract(year FROM day)::text AS b, day - created::date AS c FROM posts
SELECT date_trunc('month', created AT TIME ZONE 'Europe/Lisbon') AS a, avg(extract(epoch FROM edited - created)) / 3600 AS b FROM posts GROUP BY 1
SELECT id, extract(epoch FROM took) / 60 AS a FROM posts WHERE edited - created > interval '32 days' AND edited > created
SELECT d::date AS day, count(p.id) AS n FROM generate_series(timestamptz '2026-01-01', '2026-01-06', interval '1 day') d LEFT JOIN posts p ON p.created::date = d::date GROUP BY 1
SELECT 1 AS one FROM authors WHERE id IN (SELECT author_id FROM posts GROUP BY 1 HAVING sum(cents) / 100 > 130) LIMIT 1
SELECT id, body ->> 'b' AS b FROM settings
SELECT meta ->> 'level' AS level, stddev(cents) AS a FROM posts GROUP BY 1
SELECT id FROM settings WHERE body IS NULL -- warns: JSON's null
SELECT DISTINCT body FROM (SELECT body FROM settings) s -- warns: JSON's null
SELECT body ->> 'a' FROM settings -- warns: lacks the spaces
SELECT id FROM settings WHERE couple IS NULL -- warns: a NULL field
SELECT upper(name || 'ß') FROM authors -- warns: most locales
SELECT power(0.001, score * 100.0) FROM posts -- warns: too small
SELECT cos(exp(price * 2)) FROM posts -- warns: last digits of its operand
SELECT '{ab}' BETWEEN '{}' AND ARRAY[title] FROM posts -- warns: two literals
SELECT stddev(size) FROM settings -- warns: PostgreSQL rounds it
SELECT round(sum(cents) / 100, 2) FROM posts -- warns: CAST(SUM(cents) AS DECIMAL(28,13))
SELECT count(*) / sum(count(*)) OVER () FROM posts GROUP BY author_id -- warns: CAST(COUNT(*) AS DECIMAL(28,13))
SELECT id FROM cities JOIN countries ON code = country -- warns: RTRIM
SELECT id FROM posts WHERE took = interval '1 hour'
SELECT id FROM posts WHERE lower(days) >= '2026-01-01' -- warns: daterange
SELECT id FROM posts WHERE qty > 0 -- warns: rounded to 10 digits
SELECT id FROM posts WHERE created > '2026-01-01 00:00:00.0001+00' -- warns: milliseconds
SELECT id FROM posts WHERE rating IN (0.1, 0.2) -- warns: float4
SELECT id FROM posts WHERE 0.3 IN (atan(id), rating) -- warns: float4
SELECT id, rating = 0.1 AS a, rating - 3.5 AS b, rating * price AS c, sqrt(rating) AS d, rating::float8 AS e FROM posts
SELECT id, doc -> 'a' -> 'a' AS a, doc ->> 'b' AS b, doc -> 1 AS c, doc #>> '{0}' AS d, doc -> 'a' IS NULL AS e FROM samples
SELECT id, doc - 'a' AS a, doc || doc AS b, doc || '[1]'::jsonb AS c FROM samples WHERE id < 3
SELECT id, CASE doc WHEN '7' THEN 1 WHEN '"7"' THEN 2 END AS a, nullif(doc, '"7"') AS b, ARRAY[doc, '1'] AS c FROM samples
SELECT id, tags[id - 2] AS a, substr(note, id - 2, 3) AS b, tags || note AS c, CASE WHEN 'on' THEN tags ELSE '{z}' END AS d FROM samples
SELECT substring(note FROM '\d+') AS a, regexp_replace(note, '\s+', '$', 'g') AS b, email = note AS c, E'\\\t' AS d FROM samples WHERE id = 1
SELECT encode(note::bytea, 'hex') AS a, encode(repeat(note, 20)::bytea, 'base64') AS b, initcap(note) AS c FROM samples WHERE id = 1
SELECT id, n * 2.5 AS a, f::numeric AS b, json_build_object('half', id / 2.0) AS c FROM samples
SELECT id, '3' - price AS a, id / '2' AS b, created + '2 weeks' AS c, extract(second FROM created + '1.25 seconds') AS d FROM posts
SELECT initcap(note || ',x_y') AS a, sha256(note::bytea) AS b, substr(note::bytea, id - 1, 3) AS c FROM samples
SELECT p.id FROM posts p JOIN posts q ON p.created = q.created
SELECT id FROM samples WHERE '7' IN (SELECT doc FROM samples) -- warns: is JSON
SELECT id FROM samples WHERE (doc, id) = ('"7"', 3)
SELECT doc -> 0 FROM samples -- warns: its own element
SELECT doc -> 'b' @> '1' FROM samples -- warns: JSON's null
SELECT id FROM (SELECT id, doc -> 'b' AS b FROM samples) s WHERE b IS NULL -- warns: JSON's null
SELECT id FROM settings WHERE length(body ->> 'a') = 6 -- warns: lacks the spaces
SELECT '[1]' || jsonb_concat(doc, doc) FROM samples -- warns: is JSON
SELECT doc || coalesce(NULL, '[1]') FROM samples -- warns: is JSON
SELECT min('"1"') OVER () || doc FROM samples -- warns: is JSON
SELECT uid FROM samples UNION ALL SELECT 'A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11' FROM samples -- warns: not known
SELECT power(19.0, -id * 2) FROM samples -- warns: too small
SELECT id FROM samples WHERE cbrt(id / 8.0) = 0.5 -- warns: a short root
SELECT doc || doc -> 'a' FROM samples -- warns: binds tighter
SELECT doc || (doc || doc) -> -1 FROM samples -- warns: binds tighter
SELECT id, '0' || (doc ->> 'b') AS a, doc || (doc -> 1) AS b FROM samples WHERE id = 2
SELECT id FROM posts WHERE (score > 1) <> (id > 3) IN (SELECT id > 0 FROM authors) -- warns: write parentheses
SELECT id > 3 IS DISTINCT FROM (score > 1) = (id > 6) FROM posts -- warns: write parentheses
SELECT id, ((score > 1) <> (id > 3)) IN (true) AS a, (score > 1) = (title LIKE '%1%') AS b, score = 1 IS NULL AS c FROM posts
SELECT coalesce(date_part('doy', day), price)::text FROM posts -- warns: not known
SELECT id FROM samples WHERE big = sign(id) + 9007199254740991 -- warns: PostgreSQL rounds it
SELECT 'C4CA4238A0B923820DCC509A6F75849B' IN ('c4ca4238-a0b9-2382-0dcc-509a6f75849b', uid) FROM samples -- warns: two literals
SELECT array_length(greatest(tags, '{a}'), 1) / n FROM samples -- warns: loses digits
SELECT ceil(sqrt(id) * sqrt(id)) FROM samples -- warns: whole but for its last digits
SELECT CASE WHEN id = 1 THEN '0' ELSE 12 END FROM samples -- warns: not known
SELECT greatest('f', false) FROM samples -- warns: not known
SELECT ARRAY['0.1', 0.5] FROM samples -- warns: not known
SELECT words || 'b a' FROM samples -- warns: tsvector
SELECT ln(n) FROM samples -- warns: too small
SELECT cos(stddev(cents)) FROM posts -- warns: last digits of its operand
SELECT sum(f) FROM samples -- warns: smaller than its terms
SELECT avg(n) - 1.00000037 FROM samples -- warns: smaller than its terms
SELECT floor(1.7e308) % id FROM samples -- warns: too large
SELECT round(avg(big)) FROM samples WHERE id = 1 -- warns: too large
SELECT floor(big)::text FROM samples -- warns: not known
SELECT json_build_array(stddev(id)) FROM samples -- warns: ROUND for a mean
SELECT json_build_array(f, id) #>> '{0}' FROM samples -- warns: another text in JSON
SELECT json_build_object('k', f) ->> 'k' FROM samples -- warns: another text in JSON
SELECT json_build_object('k', id) ->> 'k' FROM samples
SELECT jsonb_build_array(n) #>> '{0}' FROM samples -- warns: another text in JSON
SELECT built -> 'k' ->> 0 FROM (SELECT jsonb_build_object('k', ARRAY[f]) AS built FROM samples) s -- warns: another text in JSON
SELECT jsonb_build_array(coalesce(price, 1)) ->> 0 FROM posts -- warns: another text in JSON
SELECT id, jsonb_build_array(price) ->> 0 AS a, coalesce(meta, '{}') ->> 'level' AS b, to_json(rating) AS c FROM posts
SELECT (array_remove(ARRAY[score], price))[1] / 3 FROM posts -- warns: loses digits
SELECT n * n FROM samples -- warns: rounded to 10 digits
SELECT (f / 7)::numeric FROM samples -- warns: loses digits
SELECT id::numeric / (id + 1453) FROM samples -- warns: too small for its type
SELECT atan2(-(f - f), -1) FROM samples -- warns: whose sign can differ
SELECT atan2(zero, zero) FROM samples -- warns: whose sign can differ
SELECT note ~ '\s' FROM samples -- warns: outside ASCII
SELECT nullif(day, created) FROM posts -- warns: instead of a DATE
SELECT '2026-01-31 13:00+01' - joined FROM authors -- warns: in UTC
SELECT id, to_json(created) AS a, jsonb_build_object('k', date_trunc('day', edited, 'Asia/Tokyo')) AS b, to_json(ARRAY[created]) AS c FROM posts
SELECT json_agg(created ORDER BY created) AS a, json_build_array(max(edited)) AS b FROM posts
SELECT jsonb_build_object('k', date_trunc('minute', date '0001-01-01', 'America/New_York')) FROM posts -- warns: years 1 to 9999
SELECT to_json(ARRAY[date_trunc('day', date '0001-01-01', 'Asia/Tokyo')]) FROM posts -- warns: years 1 to 9999
SELECT to_json(early) FROM samples -- warns: years 1 to 9999
SELECT id, to_json(day) AS a, json_build_array(ARRAY[day]) AS b FROM posts
SELECT to_json(timestamp '9999-12-31 23:00' AT TIME ZONE 'America/New_York') FROM posts -- warns: 9999
SELECT id, NULL::uuid[] || uid AS a, uid || NULL::uuid[] AS b, ARRAY[uid] || NULL::uuid AS c, uid = ANY(NULL::uuid[]) AS d FROM samples
SELECT id, NULL::text[] || note AS a, id || NULL::int[] AS b, tags || NULL::text AS c, coalesce(NULL::uuid, uid) AS d FROM samples
"""


def test_only_a_query_that_can_differ_from_postgresql_warns_and_its_csv_is_complete(mirror: Mirror) -> None:
    mirror.start(BLOG)
    faults = [fault for query in QUERIES.strip().splitlines() if (fault := compare(mirror, query))]
    assert not faults, "\n".join(faults)

    query = "SELECT count(*) AS n FROM posts WHERE qty >= 0 AND lower(days) > ''"
    assert len(mirror.broker.sql(query).warnings) == 2
    with mirror.broker.open("POST", "sql", {"sql": query}, accept="text/csv") as response:
        assert response.read().split() == [b"n", b"12"]


def test_a_table_warns_as_long_as_another_one_inherits_from_it(mirror: Mirror) -> None:
    # The child is not published, so its own rows in the catalog show no change.
    mirror.start("CREATE TABLE events (id int PRIMARY KEY); INSERT INTO events VALUES (1); CREATE PUBLICATION levada FOR TABLE events")
    query = "SELECT count(*) FROM events"
    assert not mirror.broker.sql(query).warnings

    mirror.database.run("CREATE TABLE old_events (PRIMARY KEY (id)) INHERITS (events); INSERT INTO old_events VALUES (2)")
    until(lambda: any("inherit" in warning for warning in mirror.broker.sql(query).warnings))

    mirror.database.run("ALTER TABLE old_events NO INHERIT events")
    until(lambda: not mirror.broker.sql(query).warnings)
