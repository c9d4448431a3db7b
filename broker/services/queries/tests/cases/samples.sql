-- The warnings from the last records of a topic.

-- case: A mistyped field has a warning at any depth
-- stream: t
-- record: k {"before":null,"after":{"city":"Porto","home":{"city":"Faro"}},"stops":[{"city":"Braga"}],"text":"{\"a\":1}"}
-- record: k {"after":{"zip":1}}
SELECT after->ctiy AS v FROM t; -- rows: [null,null]
  -- warning: in after, the last 100 records of t have no field ctiy: did you mean city?
SELECT 1 FROM t WHERE UCASE(after->home->ctiy) = 'FARO'; -- warning: in after->home, the last
SELECT COUNT(*) AS v FROM t GROUP BY after['ctiy']; -- rows: [2]
  -- warning: have no field ctiy: did you mean city?
SELECT after->hom->city AS v FROM t; -- rows: [null,null] -- warning: no field hom: did you mean home?
SELECT stops[1]->ctiy AS v FROM t; -- rows: [null,null] -- warning: have no field ctiy: did you mean city?
SELECT EXPLODE(stops)->ctiy AS v FROM t; -- rows: [null] -- warning: have no field ctiy: did you mean city?
SELECT TRANSFORM(stops, stop => stop->ctiy) AS v FROM t; -- rows: [[null],null]
  -- warning: have no field ctiy: did you mean city?
SELECT EXTRACTJSONFIELD(after, '$.home.ctiy') AS v FROM t; -- rows: [null,null]
  -- warning: have no field ctiy: did you mean city?
SELECT CAST(after AS STRUCT<ctiy STRING>) AS v FROM t; -- rows: [{"ctiy":null},{"ctiy":null}]
  -- warning: have no field ctiy: did you mean city?
SELECT ROWVALUE->after->ctiy AS v FROM t; -- rows: [null,null] -- warning: have no field ctiy: did you mean city?
SELECT 1 FROM t a JOIN t b ON a.after->city = b.after->ctiy; -- warning: have no field ctiy: did you mean city?
CREATE STREAM copy AS SELECT after->ctiy FROM t; -- warning: have no field ctiy: did you mean city?
CREATE STREAM a (after STRUCT<home STRUCT<ctiy STRING>>) WITH (KAFKA_TOPIC='t');
  -- warning: have no field ctiy: did you mean city?
CREATE STREAM b (stops ARRAY<STRUCT<ctiy STRING>>) WITH (KAFKA_TOPIC='t');
  -- warning: have no field ctiy: did you mean city?
CREATE STREAM c (after JSON) WITH (KAFKA_TOPIC='t');
SELECT after->ctiy AS v FROM c; -- rows: [null,null] -- warning: have no field ctiy: did you mean city?
SELECT EXTRACTJSONFIELD(text, '$.b') AS v FROM t; -- rows: [null,null]
  -- warning: in text, the last 100 records of t have no field b
SELECT city AS v FROM t; -- rows: [null,null] -- warning: (there is after->city)
CREATE STREAM timed WITH (KAFKA_TOPIC='t', TIMESTAMP='tt'); -- warning: no field tt
SELECT afte->ctiy AS v FROM t; -- rows: [null,null] -- warning: no field afte
SELECT ARRAY[AFTER->CITY, after->zip, after->home->city, before->city, stops[-1]->city] AS v FROM t;
  -- rows: [["Porto",null,"Faro",null,"Braga"],[null,1,null,null,null]]
SELECT EXTRACTJSONFIELD(text, '$.a') AS a, TRANSFORM(stops, after => after->city) AS b FROM t;
  -- rows: [{"a":"1","b":["Braga"]},{"a":null,"b":null}]
CREATE STREAM d (AFTER STRUCT<CITY STRING, ZIP INT>, before STRUCT<x INT>) WITH (KAFKA_TOPIC='t');
CREATE STREAM e (after MAP<STRING, JSON>) WITH (KAFKA_TOPIC='t');
SELECT after['rare'] AS v FROM e; -- rows: [null,null]

-- case: JSON keys of an undeclared table have a warning only beside a plain value
-- table: c
-- record: "c1" {"boss":"c1"}
SELECT * FROM c WHERE ROWKEY = 'c1'; -- warning: KEY_FORMAT='JSON'
SELECT 1 FROM c a JOIN c b ON a.boss = b.ROWKEY; -- warning: KEY_FORMAT='JSON'
SELECT * FROM c WHERE ROWKEY = '"c1"'; -- rows: [{"boss":"c1"}]
SELECT 1 AS v FROM c a JOIN c b ON a.ROWKEY = b.ROWKEY; -- rows: [1]
CREATE TABLE c;
SELECT ROWKEY, COUNT(*) AS v FROM c GROUP BY ROWKEY; -- rows: [1]
