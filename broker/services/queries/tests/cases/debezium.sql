-- The messages of Debezium, with its default settings.

-- case: The default encodings have their values
-- stream: x
-- value: {"schema":{"type":"struct","fields":[{"type":"struct","fields":[{"name":"io.debezium.data.VariableScaleDecimal","field":"ratio"},{"name":"io.debezium.time.Date","field":"born"},{"name":"io.debezium.time.MicroTime","field":"opens"},{"name":"io.debezium.time.MicroTimestamp","field":"micros"},{"name":"io.debezium.time.NanoTimestamp","field":"nanos"},{"name":"io.debezium.time.ZonedTimestamp","field":"zoned"},{"type":"bytes","name":"org.apache.kafka.connect.data.Decimal","parameters":{"scale":"2"},"field":"price"},{"type":"array","items":{"type":"bytes","name":"org.apache.kafka.connect.data.Decimal","parameters":{"scale":"2"},"field":""},"field":"fees"}],"field":"after"}]},"payload":{"after":{"price":"B88=","fees":["/w==",null],"ratio":{"scale":3,"value":"BOI="},"born":1826,"opens":45000000000,"micros":1767225605000000,"nanos":157766400000000000,"zoned":"2026-01-01T00:00:05.000001Z"},"op":"c"}}
-- value: {"schema":{"type":"struct","fields":[{"type":"struct","fields":[{"name":"io.debezium.data.VariableScaleDecimal","field":"ratio"},{"name":"io.debezium.time.Date","field":"born"},{"name":"io.debezium.time.MicroTime","field":"opens"},{"name":"io.debezium.time.MicroTimestamp","field":"micros"},{"name":"io.debezium.time.NanoTimestamp","field":"nanos"},{"name":"io.debezium.time.ZonedTimestamp","field":"zoned"},{"type":"bytes","name":"org.apache.kafka.connect.data.Decimal","parameters":{"scale":"2"},"field":"price"},{"type":"array","items":{"type":"bytes","name":"org.apache.kafka.connect.data.Decimal","parameters":{"scale":"2"},"field":""},"field":"fees"}],"field":"after"}]},"payload":{"after":{"price":"AfU="},"op":"c"}}
-- value: {"schema":{"type":"struct","fields":[{"type":"struct","fields":[{"name":"io.debezium.data.VariableScaleDecimal","field":"ratio"},{"name":"io.debezium.time.Date","field":"born"},{"name":"io.debezium.time.MicroTime","field":"opens"},{"name":"io.debezium.time.MicroTimestamp","field":"micros"},{"name":"io.debezium.time.NanoTimestamp","field":"nanos"},{"name":"io.debezium.time.ZonedTimestamp","field":"zoned"},{"type":"bytes","name":"org.apache.kafka.connect.data.Decimal","parameters":{"scale":"2"},"field":"price"},{"type":"array","items":{"type":"bytes","name":"org.apache.kafka.connect.data.Decimal","parameters":{"scale":"2"},"field":""},"field":"fees"}],"field":"after"}]},"payload":{"after":null,"op":"c"}}
-- stream: bare
-- value: {"payload":{"price":"B88=","ratio":{"scale":3,"value":"BOI="}}}
SELECT SUM(payload->after->price) AS v FROM x; -- rows: [25]
CREATE TABLE total AS SELECT SUM(payload->after->price) AS v FROM x;
SELECT v FROM total; -- rows: [25]
SELECT payload->after->price AS v FROM x WHERE payload->after->price > 10; -- rows: [19.99]
SELECT b.payload->after->price AS v FROM x a JOIN x b ON a.ROWOFFSET = b.ROWOFFSET + 1 ORDER BY v; -- rows: [5.01,19.99]
SELECT ARRAY[payload->after->fees, payload->after->ratio] AS v FROM x LIMIT 1; -- rows: [[[-0.01,null],1.25]]
SELECT ROWVALUE->payload->after->price AS v FROM x LIMIT 1; -- rows: ["B88="]
SELECT payload->after->micros = '2026-01-01 00:00:05' AND payload->after->nanos = '1975-01-01' AS v FROM x LIMIT 1;
  -- rows: [true]
SELECT payload->after->born = TIMESTAMP '1975-01-01' AND payload->after->opens = TIME '12:30' AS v FROM x LIMIT 1;
  -- rows: [true]
SELECT payload->after->zoned >= payload->after->micros AS v FROM x LIMIT 1; -- rows: [true]
SELECT FROM_UNIXTIME(CAST(payload->after->micros AS BIGINT) / 1000) AS v FROM x LIMIT 1; -- rows: [1767225605000]
SELECT CAST(MAX(payload->after->born) + 18628 AS TIMESTAMP) AS v FROM x; -- rows: [20454] -- warning: looks like days
SELECT CAST(MAX(payload->after->micros) AS TIMESTAMP) IS NULL AS v FROM x;
  -- rows: [false]
  -- warning: looks like microseconds
CREATE STREAM d (payload STRUCT<after STRUCT<price DECIMAL(9,2), born TIMESTAMP, opens TIME, micros TIMESTAMP>>)
  WITH (KAFKA_TOPIC='x');
SELECT payload->after AS v FROM d LIMIT 1;
  -- rows: [{"price":19.99,"born":157766400000,"opens":45000000,"micros":1767225605000}]
CREATE STREAM raw (payload STRUCT<after STRUCT<price BYTES>>) WITH (KAFKA_TOPIC='x');
SELECT payload->after->price AS v FROM raw LIMIT 1; -- rows: ["B88="]
SELECT SUM(payload->price) AS v FROM bare; -- rows: [null] -- warning: decimal.handling.mode
SELECT CAST(payload->ratio AS DOUBLE) AS v FROM bare; -- rows: [null] -- warning: decimal.handling.mode
CREATE STREAM t WITH (KAFKA_TOPIC='x', TIMESTAMP='payload->after->micros'); -- error: select the field as a TIMESTAMP
-- table: keyed
-- record: {"schema":{"fields":[{"type":"bytes","name":"org.apache.kafka.connect.data.Decimal","parameters":{"scale":"2"},"field":"id"}]},"payload":{"id":"B88="}} {"n":1}
CREATE TABLE keyed (id DECIMAL(9,2) PRIMARY KEY, n INT) WITH (KEY_FORMAT='JSON');
SELECT n AS v FROM x JOIN keyed ON payload->after->price = id; -- rows: [1] -- stored: [1]
