"""SQL on mirrored tables, compared with the rows that PostgreSQL gives for the same text."""

import base64
import datetime as dt
import math
import uuid
from decimal import Decimal
from typing import Any

from brokers import Mirror, Problem

# The main tables of the feed reader Miniflux (https://miniflux.app, Apache License 2.0), with the columns that its queries below need.
# The texts are written for this test after its schema and its queries, and the rows are generated.
READER = """
CREATE TYPE entry_status AS ENUM ('unread', 'read', 'removed');
CREATE TABLE users (id serial PRIMARY KEY, username text UNIQUE, timezone text);
CREATE TABLE categories (id serial PRIMARY KEY, user_id int REFERENCES users, title text, hide_globally bool);
CREATE TABLE feeds (
    id bigserial PRIMARY KEY, user_id int REFERENCES users, category_id int REFERENCES categories, title text,
    next_check_at timestamptz, parsing_error_count int, disabled bool, hide_globally bool);
CREATE TABLE entries (
    id bigserial PRIMARY KEY, user_id int REFERENCES users, feed_id bigint REFERENCES feeds, title text, author text,
    published_at timestamptz, status entry_status, starred bool, reading_time int, tags text[], document_vectors tsvector);
CREATE TABLE icons (id bigserial PRIMARY KEY, mime_type text, content bytea);
CREATE TABLE feed_icons (feed_id bigint REFERENCES feeds, icon_id bigint REFERENCES icons, PRIMARY KEY (feed_id, icon_id));

INSERT INTO users VALUES (1, 'ana', 'Europe/Lisbon'), (2, 'bo', 'Asia/Tokyo');
INSERT INTO categories SELECT n, n % 2 + 1, 'Category ' || n, n = 4 FROM generate_series(1, 8) n;
INSERT INTO feeds SELECT n, (n % 6 + 1) % 2 + 1, n % 6 + 1, 'Feed ' || chr(96 + n),
    timestamptz '2026-07-01 00:00Z' + n * interval '7 min', n % 4, n = 5, n = 7 FROM generate_series(1, 12) n;
INSERT INTO entries SELECT n, f.user_id, f.id, 'Entry ' || n, CASE WHEN n % 5 > 0 THEN 'author ' || n % 3 END,
    timestamptz '2026-03-25 00:00Z' + n * n * interval '97.000123 s', (enum_range(NULL::entry_status))[n % 7 % 3 + 1], n % 4 = 0, n % 9,
    (ARRAY['news', 'rust', 'sql'])[n % 4:n % 3 + 1], to_tsvector('simple', 'entry ' || n)
    FROM generate_series(1, 120) n JOIN feeds f ON f.id = n % 11 + 1;
INSERT INTO icons SELECT n, 'image/png', sha256(n::text::bytea) FROM generate_series(1, 4) n;
INSERT INTO feed_icons SELECT n, n % 4 + 1 FROM generate_series(1, 9) n
"""

READER_QUERIES = [
    # The categories of a user, with their numbers of feeds and of unread entries.
    """SELECT c.id, c.title, coalesce(subscribed.n, 0) AS feeds, coalesce(waiting.n, 0) AS unread FROM categories c
    LEFT JOIN (SELECT category_id, count(*) AS n FROM feeds WHERE user_id = 1 GROUP BY category_id) subscribed ON subscribed.category_id = c.id
    LEFT JOIN (SELECT f.category_id, count(*) AS n FROM entries e JOIN feeds f ON f.id = e.feed_id
        WHERE e.user_id = 1 AND e.status = 'unread' GROUP BY f.category_id) waiting ON waiting.category_id = c.id
    WHERE c.user_id = 1 ORDER BY c.title""",
    # A page of entries in the reader's zone, with the size of the whole list.
    """SELECT count(*) OVER () AS total, e.id, e.published_at AT TIME ZONE u.timezone AS published, e.title, e.author, e.status, e.tags,
        f.title AS feed, c.title AS category, fi.icon_id
    FROM entries e JOIN feeds f ON f.id = e.feed_id JOIN categories c ON c.id = f.category_id JOIN users u ON u.id = e.user_id
    LEFT JOIN feed_icons fi ON fi.feed_id = f.id
    WHERE e.user_id = 1 AND e.status = ANY('{unread,read}') ORDER BY e.published_at DESC, e.id LIMIT 20 OFFSET 5""",
    # The entries before and after one.
    """WITH around AS (
        SELECT e.id, lag(e.id) OVER (ORDER BY e.published_at, e.id DESC) AS earlier, lead(e.id) OVER (ORDER BY e.published_at, e.id DESC) AS later
        FROM entries e JOIN feeds f ON f.id = e.feed_id WHERE e.user_id = 2 AND e.status <> 'removed')
    SELECT earlier, later FROM around WHERE id = 56""",
    # The numbers in the menu.
    """SELECT (SELECT count(*) FROM entries e JOIN feeds f ON f.id = e.feed_id JOIN categories c ON c.id = f.category_id
        WHERE e.user_id = 1 AND e.status = 'unread' AND f.hide_globally IS FALSE AND c.hide_globally IS FALSE) AS unread,
        (SELECT EXISTS (SELECT 1 FROM entries WHERE user_id = 1 AND starred = 't')) AS has_stars,
        (SELECT count(*) FROM feeds WHERE user_id = 1 AND parsing_error_count >= 3) AS failing""",
    # The counters of each feed.
    "SELECT feed_id, status, count(*) FROM entries WHERE user_id = 2 AND status IN ('read', 'unread') GROUP BY feed_id, status",
    # The entries with some tags.
    "SELECT id, title FROM entries WHERE user_id = 1 AND tags @> '{rust,sql}'::text[] AND id = ANY(ARRAY[2, 5, 14, 17, 26, 29, 38, 41, 50])",
    # How many entries a feed has in a week, at its rate so far.
    """SELECT coalesce(CAST(ceil(extract(epoch FROM interval '1 week')
        / nullif(extract(epoch FROM max(published_at) - min(published_at)) / nullif(count(*) - 1, 0), 0)) AS bigint), 0)
    FROM entries WHERE feed_id = 3 AND published_at >= timestamptz '2026-04-02 00:00Z' - interval '1 week'""",
    # The next feeds to fetch.
    """SELECT id, user_id FROM feeds WHERE disabled IS false AND parsing_error_count < 3 AND next_check_at < now()
    ORDER BY next_check_at LIMIT 5""",
    # The icons of a user's feeds.
    """SELECT f.id, i.mime_type, i.content FROM icons i LEFT JOIN feed_icons fi ON fi.icon_id = i.id LEFT JOIN feeds f ON f.id = fi.feed_id
    WHERE f.user_id = 2""",
    # Whether a category stays when some are deleted.
    "SELECT count(*) FROM categories WHERE user_id = 1 AND title <> ALL(ARRAY['Category 2', 'Category 3'])",
]

SHOP = """
CREATE EXTENSION citext;
CREATE SCHEMA billing;
GRANT USAGE ON SCHEMA billing TO PUBLIC;
CREATE TYPE order_status AS ENUM ('open', 'paid', 'cancelled');
CREATE DOMAIN amount AS numeric(10, 2);
CREATE TABLE customers (id uuid PRIMARY KEY, name text, email citext, country char(3), tags text[], profile jsonb, born date, seen timestamp);
CREATE TABLE orders (
    id int PRIMARY KEY, customer_id uuid, status order_status, total amount, weight float8, rate numeric, sizes int[], note text,
    created timestamptz, takes interval, "Gift Wrap" bool);
CREATE TABLE billing.orders (line int, id int, price numeric(8, 2), paid timestamptz, PRIMARY KEY (id, line));
CREATE TABLE readings (at timestamptz PRIMARY KEY, n int);
CREATE TABLE extremes (id int PRIMARY KEY, n numeric, f float8, at timestamptz, day date, clock time, grid int[], fs float4[]);
CREATE TABLE large (id int PRIMARY KEY, whole bigint, exact numeric, f float8);

INSERT INTO customers SELECT md5(n::text)::uuid, (ARRAY['ana', 'bo', 'cy', 'di', 'ed', NULL])[n], 'User' || n || '@Example.com',
    (ARRAY['pt', 'deu'])[n % 2 + 1], CASE WHEN n < 6 THEN (ARRAY['new', 'vip', NULL, 'b2b'])[n:n + n % 3] END,
    CASE WHEN n < 6 THEN jsonb_build_object('level', n % 3, 'city', 'c' || n % 2, 'likes', jsonb_build_array('tea', n)) END,
    date '1990-01-15' + n * 400, timestamp '2026-07-01 12:00' + n * interval '1 h' FROM generate_series(1, 6) n;
INSERT INTO orders SELECT n, CASE WHEN n < 20 THEN md5((n % 4 + 1)::text)::uuid END, (enum_range(NULL::order_status))[n % 3 + 1], n * 7.25,
    n / 8.0, n / 16.0, CASE WHEN n % 7 > 0 THEN (ARRAY[1, 2, 3, NULL])[n % 3 + 1:n % 5] END,
    CASE WHEN n % 4 > 0 THEN 'Note ' || n || E'\\nend' END, timestamptz '2026-01-30 22:00Z' + n * interval '7 h 1.25 s',
    make_interval(n / 19, n / 17, 0, n / 9 * (n % 3 - 1), 3 * n), n % 2 = 0 FROM generate_series(1, 20) n;
INSERT INTO billing.orders SELECT line, id, id + line / 4.0, created + (line - 1) * interval '1 us'
    FROM orders, generate_series(1, id % 3) line;
INSERT INTO readings SELECT timestamptz '2026-01-01 00:00Z' + n * interval '100 us', n FROM generate_series(1, 3) n;
INSERT INTO large VALUES (1, 9007199254740993, 9007199254740992.5, 9007199254740992), (2, 3, 2.5, 2.5), (3, 9007199254740992, 0, NULL);
INSERT INTO extremes VALUES
    (1, 123456789012345678.012345678851234567890, 1e308, '0001-01-01 00:00Z', '9999-12-31', '23:59:59.999', '{}', '{0.5,NULL}'),
    (2, 'NaN', 'NaN', 'infinity', 'infinity', '24:00', '{{1,2},{3,4}}', '{NaN}'),
    (3, 1e18, '-Infinity', '0044-03-15 00:00Z BC', '10000-01-01', NULL, NULL, NULL)
"""

# One query a line. After `-- warns:` or `-- fails:` is a part of the message. All others give PostgreSQL's rows, without a warning.
EVERYDAY = r"""
SELECT * FROM billing.orders
SELECT id, total, weight, rate, sizes, note, created, "Gift Wrap" FROM public.orders
SELECT id, name, email, country, tags, profile, born, seen FROM customers
SELECT "public"."orders"."id" FROM "public"."orders" WHERE "public"."orders"."status" = CAST('paid'::text AS "public"."order_status")
SELECT o.id, sum(b.price) FROM orders o JOIN billing.orders b USING (id) GROUP BY o.id
SELECT billing.orders.price FROM billing.orders WHERE orders.id = 5 AND line = 2
SELECT name FROM customers WHERE id = 'C4CA4238-A0B9-2382-0DCC-509A6F75849B'::uuid
SELECT name FROM customers WHERE id = 'c4ca4238-a0b9-2382-0dcc-509a6f75849b'
SELECT name FROM customers WHERE id = ANY(ARRAY['c4ca4238a0b923820dcc509a6f75849b', '{c81e728d-9d4c-2f63-6f06-7f89cc14862c}']::uuid[])
SELECT id FROM customers ORDER BY id
SELECT id FROM orders WHERE status = 'paid'::order_status
SELECT id FROM orders WHERE status <> ALL('{open,paid}'::order_status[])
SELECT status, count(*) FROM orders GROUP BY status ORDER BY status::text
SELECT id, 2 = ANY(sizes) AS a, 2 <> ALL(sizes) AS b, id > ALL(sizes) AS c, NULL::int = ANY(sizes) AS d FROM orders
SELECT id, id = ANY('{}') AS a, id = ANY(ARRAY[1, NULL]) AS b, id <> ALL('{1,2}') AS c, id = ANY(NULL::int[]) AS d FROM orders
SELECT c.name, o.id FROM customers c JOIN orders o ON (c.profile->>'level')::int = ANY(o.sizes)
SELECT id, tags @> ARRAY['vip'] AS a, tags <@ '{new,vip}' AS b, tags && '{b2b,new}' AS c, tags @> '{}' AS d, tags @> tags AS e FROM customers
SELECT id, cardinality(tags) AS a, tags[1] AS b, tags = '{}' AS c, coalesce(tags, '{}') AS d FROM customers
SELECT id, array_length(tags, 1) AS a, lpad(name, 5) AS b, profile->'likes'->-1 AS c, name || $$'s$$ AS d, bigint '2' AS e FROM customers
SELECT name FROM customers WHERE id = uuid 'C4CA4238-A0B9-2382-0DCC-509A6F75849B' AND profile @> jsonb '{"level": 1}'
SELECT id, tag FROM customers, unnest(tags) AS tag
SELECT id, tags || ARRAY['x'] FROM customers
SELECT id, tags || NULL FROM customers
SELECT id, (NULL::order_status[] || status)::text[] AS a, (status || NULL::order_status[])::text[] AS b FROM orders
SELECT id, cardinality(NULL::order_status || ARRAY[status]) AS a, cardinality(ARRAY[status] || NULL::order_status) AS b FROM orders
SELECT id, profile @> '{"level": 1}' AS a, profile @> '{"likes": ["tea", 2]}'::jsonb AS b, profile->'likes' @> '"tea"' AS c FROM customers
SELECT id, profile->>'city' AS a, profile->'likes'->1 AS b, profile->'likes'->>0 AS c, profile->'likes'->5 IS NULL AS d FROM customers
SELECT id, profile #>> '{likes,0}' AS a, profile #> ARRAY['likes', '-1'] AS b FROM customers WHERE profile #>> '{city}'::text[] = 'c1'
SELECT id FROM customers WHERE profile->'city' = '"c1"' AND profile->'level' = '1'
SELECT id, coalesce(profile, '{}'::jsonb) FROM customers
SELECT id, note ~ '^Note \d.end$' AS a, note ~* '^note 1' AS b, note !~ '2' AS c, note !~* 'NOTE' AS d FROM orders
SELECT id FROM orders WHERE note ILIKE '%note 1%' AND note NOT LIKE '%3%'
SELECT c.id, c.name, c.tags, c.profile, count(o.id) AS n FROM customers c LEFT JOIN orders o ON o.customer_id = c.id GROUP BY c.id
SELECT upper(c.name), sum(o.total) FROM customers c JOIN orders o ON o.customer_id = c.id GROUP BY c.id HAVING c.name > 'ana' ORDER BY c.born
SELECT c.name, (SELECT count(*) FROM customers d WHERE d.born < c.born) AS older, rank() OVER (ORDER BY c.born) AS place FROM customers c GROUP BY c.id
SELECT price, count(*) FROM billing.orders GROUP BY line, id
SELECT c.name, json_agg(o.id ORDER BY o.id) FROM customers c LEFT JOIN orders o ON o.customer_id = c.id GROUP BY c.id
SELECT c.id, coalesce(jsonb_agg(jsonb_build_object('id', o.id, 'total', o.total, 'at', o.created, 'note', o.note) ORDER BY o.id) FILTER (WHERE o.id IS NOT NULL), '[]') FROM customers c LEFT JOIN orders o ON o.customer_id = c.id GROUP BY c.id
SELECT c.id, coalesce((SELECT json_agg(o.id ORDER BY o.id DESC) FROM orders o WHERE o.customer_id = c.id), '[]'::json) FROM customers c
SELECT json_agg(t ORDER BY t.id) FROM (SELECT id, status, sizes FROM orders WHERE id < 4) t
SELECT json_agg(id) AS a, jsonb_agg(DISTINCT note) AS b, array_agg(id) AS c, sum(total) AS d FROM orders WHERE id < 0
SELECT json_build_object('born', born, 'profile', profile, 'pair', json_build_array(1, name), 'tags', to_jsonb(tags)) FROM customers
SELECT customer_id, coalesce(array_agg(id ORDER BY id) FILTER (WHERE id > 17), '{}') AS a, string_agg(id::text, ',' ORDER BY id) AS b FROM orders GROUP BY 1
SELECT count(*) FILTER (WHERE status = 'paid') AS a, count(DISTINCT customer_id) AS b, bool_or("Gift Wrap") AS c, avg(total) AS d FROM orders
SELECT id, round(total / 3, 2) AS a, total * rate AS b, id / 3 AS c, id % 3 AS d, floor(weight) AS e, greatest(id, NULL, 5) AS f FROM orders
SELECT percentile_cont(0.5) WITHIN GROUP (ORDER BY weight) AS a, stddev(total) AS b FROM orders
SELECT date_trunc('day', created) AS day, sum(total) FROM orders GROUP BY 1 ORDER BY 1
SELECT id, created::date AS a, extract(dow FROM created) AS b, to_char(created, 'YYYY-MM-DD HH24:MI') AS c, created + interval '1 month' AS d FROM orders
SELECT id FROM orders WHERE created BETWEEN '2026-02-01' AND '2026-02-03' AND created < now() - interval '1 day'
SELECT id, created AT TIME ZONE 'Europe/Berlin' FROM orders
SELECT id, seen AT TIME ZONE 'Europe/Berlin' AS a, seen AT TIME ZONE 'UTC' AT TIME ZONE 'Asia/Tokyo' AS b, date '2026-01-01' - born AS c FROM customers
SELECT DISTINCT ON (customer_id) customer_id, id FROM orders ORDER BY customer_id, created DESC
SELECT id, sum(total) OVER (PARTITION BY customer_id ORDER BY created) AS a, row_number() OVER (ORDER BY total DESC) AS b FROM orders
SELECT name FROM customers c WHERE NOT EXISTS (SELECT 1 FROM orders o WHERE o.customer_id = c.id)
SELECT name FROM customers WHERE id NOT IN (SELECT customer_id FROM orders)
SELECT id FROM orders WHERE (created, id) > ('2026-02-03 00:00Z', 0) ORDER BY created, id LIMIT 3
SELECT id, name || '!' AS a, concat(name, '!') AS b, left(name, 1) AS c, split_part(email::text, '@', 2) AS d, length(name) AS e FROM customers
SELECT id, CASE status WHEN 'open' THEN 1 WHEN 'paid' THEN 2 END AS a, nullif(id, 3) AS b, note IS DISTINCT FROM NULL AS c FROM orders
SELECT customer_id FROM orders EXCEPT SELECT id FROM customers
SELECT status, "Gift Wrap", count(*) FROM orders GROUP BY ROLLUP (status, "Gift Wrap")
SELECT name FROM customers ORDER BY name DESC NULLS FIRST
SELECT id FROM customers WHERE lower(email) = 'user1@example.com' AND country = 'deu'
SELECT id, created + takes AS a, created - 2 * takes AS b, takes::interval > interval '1 day' AS c FROM orders
SELECT id, email, count(*) FROM customers GROUP BY id, email
SELECT n FROM readings
SELECT count(*) AS a, sum(n) AS b FROM readings
SELECT id, f, at, day, clock, grid, fs FROM extremes WHERE id = 1
SELECT id, whole = f AS a, f < exact AS b, greatest(exact, f) = exact AS c, f = 9007199254740993 AS d, whole > exact AS e FROM large
SELECT id, f IN (whole, 7) AS a, whole BETWEEN f AND f AS b, CASE exact WHEN f THEN 1 END AS c, nullif(whole, f) IS NULL AS d FROM large
SELECT id, exact = ANY(ARRAY[f]) AS a, (whole, id) = (f, 1) AS b FROM large
SELECT a.id, b.id AS other FROM large a JOIN large b ON a.whole = b.f
SELECT id FROM orders WHERE weight = ANY(ARRAY[0.5, 1.25]) OR weight IN (SELECT id FROM orders) OR weight > total
SELECT id FROM large WHERE f IN (SELECT price FROM billing.orders) OR f > ANY (SELECT price FROM billing.orders)
SELECT id FROM large WHERE whole IN (exact, f) -- warns: one number type
SELECT id FROM large WHERE f IN (SELECT whole FROM large) -- warns: one number type
SELECT id FROM large WHERE exact = ANY(ARRAY[f] || f) -- warns: one number type
SELECT corr(id, weight) AS a, covar_pop(id, total) AS b, round(covar_samp(id, abs(id - 10.5))::numeric, 2) AS c FROM orders
SELECT covar_samp(weight, abs(id - 10.5) / 10) FROM orders -- warns: so independently
SELECT id, covar_pop(weight, abs(id - 10.5)) OVER () FROM orders -- warns: so independently
SELECT covar_pop(id, total + 1000000) FROM orders -- warns: vary so little
SELECT stddev(weight + 1000000) FILTER (WHERE id > 3) FROM orders -- warns: vary so little
SELECT stddev(weight + 100) AS a, var_pop(weight) AS b, var_pop(id + 1000000) AS c, var_pop(weight * 0 + 7) AS d FROM orders
SELECT id, pow('2.5', id)::int AS a, pow('2.5', total / 7.25)::int AS b FROM orders WHERE id = 1
SELECT id, abs('2.5')::int AS a, sqrt('6.25')::int AS b, round('2.5') AS c FROM orders
SELECT id, (-id * 2.675::float8)::numeric(12, 2) AS a, round((weight * 21.4 * 101)::numeric, 2) AS b, (weight * 0)::numeric(3, 1) AS c FROM orders
SELECT id, round((weight / 7)::numeric, 4) AS a, round(total * (weight / 7)::numeric, 2) AS b FROM orders
SELECT round(stddev(weight)::numeric, 4) AS a, round(avg(total / 8)::numeric, 6) AS b, corr(weight * 0 + 1, id) AS c FROM orders
SELECT id, (f * 137)::bigint FROM large
SELECT id, ('2026-01-' || id + 10)::date FROM orders
SELECT id, repeat('10', id + 3)::timestamptz FROM orders WHERE id = 1 -- warns: reads as a date
SELECT id FROM customers WHERE nullif(seen, now()) = '2026-07-01 13:00'
SELECT id FROM customers WHERE nullif(seen, now()) = '2026-07-01 14:00+01' -- warns: in UTC
SELECT n FROM extremes WHERE id = 1 -- warns: rounded to 10 digits
SELECT id FROM orders ORDER BY status, id -- warns: ordered by its text
SELECT 'paid' < 'cancelled'::order_status FROM orders -- warns: not known
SELECT max(status) FROM orders -- warns: ordered by its text
SELECT id FROM orders WHERE status < 'paid' -- warns: ordered by its text
SELECT id FROM customers WHERE email = 'user1@example.com' -- warns: citext
SELECT id FROM customers WHERE email LIKE 'user%' -- warns: citext
SELECT name FROM customers WHERE id = 'C4CA4238-A0B9-2382-0DCC-509A6F75849B'
SELECT name FROM customers WHERE ARRAY[id] @> '{C4CA4238-A0B9-2382-0DCC-509A6F75849B}' -- warns: ::uuid
SELECT o.id, b.line FROM orders o JOIN billing.orders b ON b.paid = o.created -- warns: microseconds
SELECT id FROM customers WHERE country = 'pt' -- warns: RTRIM
SELECT id, CASE WHEN name > 'a' THEN country ELSE least(NULL, 'xyz') END FROM customers -- warns: RTRIM
SELECT id, takes > '1 day' AS a, takes BETWEEN '9 hours' AND '10 days' AS b, takes IN ('24 hours', '2 days') AS c FROM orders
SELECT a.id, b.id AS other FROM orders a JOIN orders b ON a.takes::interval = b.takes -- warns: a >= b
SELECT a.id, b.id AS other FROM orders a JOIN orders b ON a.status = b.status AND a.takes >= b.takes AND a.takes <= b.takes
SELECT id FROM orders ORDER BY takes, id -- warns: ::INTERVAL
SELECT id, + '12' FROM orders -- warns: plus sign
SELECT id, + id::real FROM orders -- warns: does not shorten
SELECT id, tags || 'x'::text FROM customers -- warns: concatenates strings
SELECT min(tags) || min(NULL) FROM customers -- warns: computed NULL
SELECT id, CASE WHEN name = 'ana' THEN NULL END || tags FROM customers -- warns: computed NULL
SELECT id, tags || nothing FROM (SELECT id, tags, NULL AS nothing FROM customers) c -- warns: computed NULL
SELECT profile || '{"level": 9}' FROM customers -- warns: write JSONB_CONCAT to merge
SELECT at, n FROM readings GROUP BY at -- fails: differs within a group
SELECT array_length(sizes, 2) FROM orders -- fails: ARRAY_LENGTH
SELECT id FROM orders WHERE note LIKE ANY(ARRAY['Note 1%']) -- fails: ANY
SELECT c.id, l.id AS last FROM customers c, LATERAL (SELECT id FROM orders WHERE customer_id = c.id ORDER BY id LIMIT 1) l -- fails: LATERAL
"""

EPOCH = dt.datetime.fromisoformat("1970-01-01T00:00+00:00")


def test_the_queries_of_a_feed_reader_give_the_rows_of_the_database(mirror: Mirror) -> None:
    mirror.start(READER)
    assert all(mirror.database.run(query) for query in READER_QUERIES)
    assert [fault for query in READER_QUERIES if (fault := compare(mirror, query))] == []


def test_the_text_that_postgresql_prints_for_a_view_with_joins_gives_its_rows(mirror: Mirror) -> None:
    mirror.start(READER)
    for sources in [
        "feeds f JOIN categories c ON c.id = f.category_id LEFT JOIN feed_icons i ON i.feed_id = f.id JOIN users u ON u.id = f.user_id",
        "(SELECT id FROM categories WHERE id < 3) c LEFT JOIN feeds f ON f.category_id = c.id CROSS JOIN users u",
        "users u, feeds f LEFT JOIN categories c ON c.id = f.category_id",
    ]:
        mirror.database.run(f"CREATE OR REPLACE VIEW listed AS SELECT f.id, c.id AS category, u.username FROM {sources}")
        printed = mirror.database.value("SELECT pg_get_viewdef('listed')")
        assert "(" in printed and compare(mirror, printed) is None


def test_an_everyday_query_gives_the_same_rows_a_warning_or_an_error(mirror: Mirror) -> None:
    mirror.start(SHOP)
    faults = [fault for query in EVERYDAY.strip().splitlines() if (fault := compare(mirror, query))]
    assert not faults, "\n".join(faults)

    for column, row in [*((column, 2) for column in ("n", "f", "at", "day", "clock")), *((column, 3) for column in ("n", "f", "at", "day"))]:
        result = mirror.broker.sql(f"SELECT {column} FROM extremes WHERE id = {row}")
        assert result.rows == [(None,)] and len(result.warnings) == 1, (column, row, result)
    assert mirror.broker.sql("SELECT n FROM extremes WHERE id = 1").rows == [(Decimal("123456789012345678.0123456789"),)]
    assert mirror.broker.sql("SELECT grid FROM extremes WHERE id = 2").warnings
    assert mirror.broker.sql("SELECT fs FROM extremes WHERE id = 2").warnings


def compare(mirror: Mirror, line: str) -> str | None:
    """Says what is wrong. The order of the rows counts if the query ends with ORDER BY."""
    query, _, note = line.partition(" -- ")
    outcome, _, words = note.partition(": ")
    expected = [as_in_sql(row) for row in mirror.database.run(query)]
    try:
        result = mirror.broker.sql(query)
    except Problem as problem:
        return None if outcome == "fails" and words in problem.body["detail"] else f"{line}: {problem.body['detail']}"
    if outcome:
        return None if outcome == "warns" and any(words in warning for warning in result.warnings) else f"{line}: {result.warnings}"
    rows = [as_in_sql(row) for row in result.rows]
    if "ORDER BY" not in query.rpartition(")")[2]:
        rows.sort(key=repr)
        expected.sort(key=repr)
    return None if rows == expected and not result.warnings else f"{line}: {rows} {result.warnings}, but expected {expected}"


def as_in_sql(value: Any) -> Any:
    """The form of a value in a response. A number with a fraction keeps 12 digits, because SQL computes a mean as a DOUBLE."""
    match value:
        case bool():
            return value
        case float() | Decimal():
            rounded = float(f"{value:.12g}")
            return math.trunc(rounded) if rounded.is_integer() else rounded
        case dt.datetime():
            return (value.replace(tzinfo=value.tzinfo or EPOCH.tzinfo) - EPOCH) // dt.timedelta(milliseconds=1)
        case dt.date():
            return (value - EPOCH.date()).days
        case dt.time():
            return as_in_sql(dt.datetime.combine(EPOCH, value))
        case uuid.UUID():
            return str(value)
        case bytes():
            return base64.b64encode(value).decode()
        case list() | tuple():
            return [as_in_sql(element) for element in value]
        case dict():
            return {name: as_in_sql(value[name]) for name in sorted(value)}
    return value
