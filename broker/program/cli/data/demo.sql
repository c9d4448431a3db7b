-- The networks that report earthquakes.
CREATE TABLE IF NOT EXISTS networks (code STRING PRIMARY KEY, name STRING);

INSERT INTO networks (code, name) VALUES
  ('ak', 'Alaska Earthquake Center'),
  ('ci', 'Southern California Seismic Network'),
  ('hv', 'Hawaiian Volcano Observatory'),
  ('mb', 'Montana Bureau of Mines and Geology'),
  ('nc', 'Northern California Seismic System'),
  ('nm', 'New Madrid Seismic Network'),
  ('nn', 'Nevada Seismological Laboratory'),
  ('pr', 'Puerto Rico Seismic Network'),
  ('se', 'Southeastern U.S. Seismic Network'),
  ('us', 'National Earthquake Information Center'),
  ('uu', 'University of Utah Seismograph Stations'),
  ('uw', 'Pacific Northwest Seismic Network');

-- A join: each report with the name of its network.
CREATE STREAM IF NOT EXISTS reported_quakes AS
  SELECT q.id, q.place, q.magnitude, q.network, n.name AS reported_by
  FROM earthquakes q LEFT JOIN networks n ON q.network = n.code;

-- A table that stays up to date.
CREATE TABLE IF NOT EXISTS quakes_per_kind AS
  SELECT kind, COUNT(*) AS reports, MAX(magnitude) AS strongest
  FROM earthquakes GROUP BY kind;
