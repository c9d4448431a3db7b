CREATE TABLE chat_people (id STRING PRIMARY KEY, name STRING);
-- A person has read the messages of a room up to `read_at`.
CREATE TABLE chat_members (room STRING PRIMARY KEY, member STRING PRIMARY KEY, read_at TIMESTAMP);
CREATE TABLE chat_messages (id STRING PRIMARY KEY, room STRING, author STRING, body STRING, at TIMESTAMP, likes INT);
-- Each open page writes a record every ten seconds.
CREATE STREAM chat_heartbeats (person STRING KEY, is_visible BOOLEAN);
