-- The sources of Nexmark, and its 23 queries. The comment before a query is its title in the tables of the bench.

CREATE STREAM person (
  id BIGINT, name STRING, email STRING, credit_card STRING, city STRING, state STRING, ts TIMESTAMP, extra STRING
) WITH (TIMESTAMP='ts');

CREATE STREAM auction (
  id BIGINT, item STRING, description STRING, initial_bid BIGINT, reserve BIGINT, ts TIMESTAMP, expires TIMESTAMP,
  seller BIGINT, category BIGINT, extra STRING
) WITH (TIMESTAMP='ts');

CREATE STREAM bid (
  auction BIGINT, bidder BIGINT, price BIGINT, channel STRING, url STRING, ts TIMESTAMP, extra STRING
) WITH (TIMESTAMP='ts');

CREATE TABLE label (id BIGINT PRIMARY KEY, text STRING);

-- a copy of the bids
CREATE STREAM q0 AS
SELECT auction, bidder, price, ts, extra FROM bid;

-- prices in euros
CREATE STREAM q1 AS
SELECT auction, bidder, price * 0.908 AS euros, ts, extra FROM bid;

-- the bids for a few auctions
CREATE STREAM q2 AS
SELECT auction, price FROM bid WHERE auction % 123 = 0;

-- the sellers of one category in three states
CREATE STREAM q3 AS
SELECT p.name, p.city, p.state, a.id AS auction
FROM (SELECT * FROM auction WHERE category = 10) a
JOIN (SELECT * FROM person WHERE state IN ('CA', 'ID', 'OR')) p WITHIN 1 HOUR ON p.id = a.seller;

-- the mean winning price of each category
CREATE TABLE q4 AS
WITH sold AS (
  SELECT a.id, a.category, MAX(b.price) AS price
  FROM auction a JOIN bid b WITHIN 1 MINUTE ON b.auction = a.id
  WHERE b.ts BETWEEN a.ts AND a.expires
  GROUP BY a.id, a.category
)
SELECT category, AVG(price) AS mean_price FROM sold GROUP BY category;

-- the auctions with the most bids, in hopping windows
CREATE TABLE q5 AS
WITH counted AS (
  SELECT auction, WINDOWSTART AS start_ms, COUNT(*) AS bids
  FROM bid WINDOW HOPPING (SIZE 10 SECONDS, ADVANCE BY 2 SECONDS, GRACE PERIOD 0 SECONDS)
  GROUP BY auction EMIT FINAL
)
SELECT start_ms, auction, bids FROM counted
QUALIFY RANK() OVER (PARTITION BY start_ms ORDER BY bids DESC) = 1;

-- the mean price of each seller's last 10 auctions
CREATE TABLE q6 AS
WITH sold AS (
  SELECT a.id, a.seller, a.expires, MAX(b.price) AS price
  FROM auction a JOIN bid b WITHIN 1 MINUTE ON b.auction = a.id
  WHERE b.ts BETWEEN a.ts AND a.expires
  GROUP BY a.id, a.seller, a.expires
), numbered AS (
  SELECT seller, price, ROW_NUMBER() OVER (PARTITION BY seller ORDER BY expires DESC, id DESC) AS place FROM sold
)
SELECT seller, AVG(price) AS mean_price FROM numbered WHERE place <= 10 GROUP BY seller;

-- the highest bids of each 10 seconds
CREATE TABLE q7 AS
SELECT UNIX_TIMESTAMP(ts) - UNIX_TIMESTAMP(ts) % 10000 AS start_ms, auction, bidder, price, ts, extra FROM bid
QUALIFY RANK() OVER (PARTITION BY start_ms ORDER BY price DESC) = 1;

-- new persons who sell in the same window
CREATE TABLE q8 AS
WITH newcomers AS (
  SELECT id, name, WINDOWSTART AS start_ms FROM person WINDOW TUMBLING (SIZE 10 SECONDS, GRACE PERIOD 0 SECONDS)
  GROUP BY id, name EMIT FINAL
), sellers AS (
  SELECT seller, WINDOWSTART AS start_ms FROM auction WINDOW TUMBLING (SIZE 10 SECONDS, GRACE PERIOD 0 SECONDS)
  GROUP BY seller EMIT FINAL
)
SELECT n.id, n.name, n.start_ms FROM newcomers n JOIN sellers s ON s.seller = n.id AND s.start_ms = n.start_ms;

-- each auction with its winning bid
CREATE TABLE q9 AS
SELECT a.id, a.item, a.description, a.initial_bid, a.reserve, a.ts AS opened, a.expires, a.seller, a.category, a.extra AS auction_extra,
  b.bidder, b.price, b.ts AS bid_time, b.extra AS bid_extra
FROM auction a JOIN bid b WITHIN 1 MINUTE ON b.auction = a.id
WHERE b.ts BETWEEN a.ts AND a.expires
QUALIFY ROW_NUMBER() OVER (PARTITION BY a.id ORDER BY b.price DESC, b.ts) = 1;

-- the bids, partitioned by day and minute
CREATE STREAM q10 AS
SELECT FORMAT_TIMESTAMP(ts, 'yyyy-MM-dd') AS day, FORMAT_TIMESTAMP(ts, 'HH:mm') AS minute, auction, bidder, price, ts, extra
FROM bid PARTITION BY 1, 2;

-- the sessions of each bidder
CREATE TABLE q11 AS
SELECT bidder, COUNT(*) AS bids, WINDOWSTART AS start_ms, WINDOWEND AS end_ms
FROM bid WINDOW SESSION (10 SECONDS, GRACE PERIOD 0 SECONDS) GROUP BY bidder EMIT FINAL;

-- the bids of each bidder, in 10 seconds of the clock
CREATE TABLE q12 AS
SELECT bidder, UNIX_TIMESTAMP(NOW()) / 10000 AS clock_window, COUNT(*) AS bids FROM bid GROUP BY bidder, clock_window;

-- the bids, joined with a small table
CREATE STREAM q13 AS
SELECT b.auction, b.bidder, b.price, b.ts, l.text FROM bid b JOIN label FOR SYSTEM_TIME AS OF b.ts l ON l.id = b.auction % 10000;

-- a filter and computed columns
CREATE STREAM q14 AS
SELECT auction, bidder, price * 0.908 AS euros, ts, extra,
  CASE WHEN HOUR(ts) BETWEEN 8 AND 18 THEN 'day' WHEN HOUR(ts) IN (7, 19) THEN 'twilight' ELSE 'night' END AS time_of_day,
  LENGTH(extra) - LENGTH(REPLACE(extra, 'c', '')) AS letters_c
FROM bid WHERE price * 0.908 > 1000000 AND price * 0.908 < 50000000;

-- 12 counts for each day, of which 8 are distinct
CREATE TABLE q15 AS
SELECT CAST(ts AS DATE) AS day,
  COUNT(*) AS bids,
  COUNT(*) FILTER (WHERE price < 10000) AS low_bids,
  COUNT(*) FILTER (WHERE price BETWEEN 10000 AND 999999) AS middle_bids,
  COUNT(*) FILTER (WHERE price >= 1000000) AS high_bids,
  COUNT(DISTINCT bidder) AS bidders,
  COUNT(DISTINCT bidder) FILTER (WHERE price < 10000) AS low_bidders,
  COUNT(DISTINCT bidder) FILTER (WHERE price BETWEEN 10000 AND 999999) AS middle_bidders,
  COUNT(DISTINCT bidder) FILTER (WHERE price >= 1000000) AS high_bidders,
  COUNT(DISTINCT auction) AS auctions,
  COUNT(DISTINCT auction) FILTER (WHERE price < 10000) AS low_auctions,
  COUNT(DISTINCT auction) FILTER (WHERE price BETWEEN 10000 AND 999999) AS middle_auctions,
  COUNT(DISTINCT auction) FILTER (WHERE price >= 1000000) AS high_auctions
FROM bid GROUP BY day;

-- the same counts for each channel and day
CREATE TABLE q16 AS
SELECT channel, CAST(ts AS DATE) AS day,
  MAX(FORMAT_TIMESTAMP(ts, 'HH:mm')) AS last_minute,
  COUNT(*) AS bids,
  COUNT(*) FILTER (WHERE price < 10000) AS low_bids,
  COUNT(*) FILTER (WHERE price BETWEEN 10000 AND 999999) AS middle_bids,
  COUNT(*) FILTER (WHERE price >= 1000000) AS high_bids,
  COUNT(DISTINCT bidder) AS bidders,
  COUNT(DISTINCT bidder) FILTER (WHERE price < 10000) AS low_bidders,
  COUNT(DISTINCT bidder) FILTER (WHERE price BETWEEN 10000 AND 999999) AS middle_bidders,
  COUNT(DISTINCT bidder) FILTER (WHERE price >= 1000000) AS high_bidders,
  COUNT(DISTINCT auction) AS auctions,
  COUNT(DISTINCT auction) FILTER (WHERE price < 10000) AS low_auctions,
  COUNT(DISTINCT auction) FILTER (WHERE price BETWEEN 10000 AND 999999) AS middle_auctions,
  COUNT(DISTINCT auction) FILTER (WHERE price >= 1000000) AS high_auctions
FROM bid GROUP BY channel, day;

-- counts and prices for each auction and day
CREATE TABLE q17 AS
SELECT auction, CAST(ts AS DATE) AS day,
  COUNT(*) AS bids,
  COUNT(*) FILTER (WHERE price < 10000) AS low_bids,
  COUNT(*) FILTER (WHERE price BETWEEN 10000 AND 999999) AS middle_bids,
  COUNT(*) FILTER (WHERE price >= 1000000) AS high_bids,
  MIN(price) AS lowest, MAX(price) AS highest, AVG(price) AS mean, SUM(price) AS total
FROM bid GROUP BY auction, day;

-- the last bid of each bidder for each auction
CREATE TABLE q18 AS
SELECT auction, bidder, price, channel, url, ts, extra
FROM (SELECT *, ROW_NUMBER() OVER (PARTITION BY bidder, auction ORDER BY ts DESC) AS place FROM bid)
WHERE place = 1;

-- the 10 highest bids of each auction
CREATE TABLE q19 AS
SELECT * FROM (SELECT *, ROW_NUMBER() OVER (PARTITION BY auction ORDER BY price DESC, ts) AS place FROM bid)
WHERE place <= 10;

-- the bids of one category, joined with their auctions
CREATE STREAM q20 AS
SELECT b.auction, b.bidder, b.price, b.channel, b.url, b.ts AS bid_time, b.extra AS bid_extra,
  a.item, a.description, a.initial_bid, a.reserve, a.ts AS opened, a.expires, a.seller, a.category, a.extra AS auction_extra
FROM bid b JOIN (SELECT * FROM auction WHERE category = 10) a WITHIN 1 HOUR ON a.id = b.auction;

-- the id of the channel, by a regular expression
CREATE STREAM q21 AS
SELECT * FROM (
  SELECT auction, bidder, price, channel,
    CASE LOWER(channel) WHEN 'apple' THEN '0' WHEN 'google' THEN '1' WHEN 'facebook' THEN '2' WHEN 'baidu' THEN '3'
      ELSE REGEXP_EXTRACT('[?&]channel_id=([^&]+)', url, 1) END AS channel_id
  FROM bid
) WHERE channel_id IS NOT NULL;

-- the folders of the URL
CREATE STREAM q22 AS
SELECT auction, bidder, price, channel,
  SPLIT_PART(url, '/', 4) AS folder_1, SPLIT_PART(url, '/', 5) AS folder_2, SPLIT_PART(url, '/', 6) AS folder_3
FROM bid;
