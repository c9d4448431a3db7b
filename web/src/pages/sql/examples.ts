// Queries to begin with: for the demo if the broker has it, and else for its first stream, table or topic.

import { DEMO_TOPIC } from '../overview/demo';
import { quoteName, selectAll } from './text';

const DEMO = [
  {
    title: 'The strongest earthquakes',
    sql: 'SELECT place, magnitude, depth_km\nFROM earthquakes\nORDER BY magnitude DESC\nLIMIT 10;',
  },
  {
    title: 'The last five minutes, live',
    sql: "LIVE SELECT COUNT(*) AS quakes\nFROM earthquakes\nWHERE ROWTIME > NOW() - INTERVAL '5' MINUTE;",
  },
  {
    title: 'Totals by network, live',
    sql: 'LIVE SELECT network, COUNT(*) AS quakes, MAX(magnitude) AS strongest\nFROM earthquakes\nGROUP BY network\nORDER BY quakes DESC, network;',
  },
  {
    title: 'Lines over time, live',
    sql: "LIVE SELECT WINDOWSTART, network, COUNT(*) AS quakes\nFROM earthquakes\nWINDOW TUMBLING (SIZE 30 SECONDS)\nWHERE network IN ('ak', 'ci', 'us') AND ROWTIME > NOW() - INTERVAL '15' MINUTE\nGROUP BY network;",
  },
  {
    title: 'Each new earthquake',
    sql: 'SELECT place, magnitude, network\nFROM earthquakes\nEMIT CHANGES;',
  },
  {
    title: 'Windows of six hours',
    sql: 'SELECT FROM_UNIXTIME(WINDOWSTART) AS since, COUNT(*) AS quakes\nFROM earthquakes\nWINDOW TUMBLING (SIZE 6 HOURS)\nORDER BY since;',
  },
];

const DEMO_JOIN = {
  title: 'A join with a table, live',
  sql: 'LIVE SELECT n.name, COUNT(*) AS quakes, MAX(q.magnitude) AS strongest,\n  LATEST_BY_OFFSET(q.place) AS newest\nFROM earthquakes q\nJOIN networks n ON q.network = n.code\nGROUP BY n.name\nORDER BY quakes DESC, n.name;',
};

export function examplesFor(names: string[]): { title: string; sql: string }[] {
  if (names.includes(DEMO_TOPIC)) return names.includes('networks') ? [...DEMO, DEMO_JOIN] : DEMO;
  const [name] = names;
  if (name === undefined)
    return [
      {
        title: 'Create and read a table',
        sql: "CREATE TABLE cities (name STRING PRIMARY KEY, island STRING);\nINSERT INTO cities VALUES ('Funchal', 'Madeira');\nSELECT * FROM cities;",
      },
    ];
  return [
    { title: 'The first rows', sql: selectAll(name) },
    { title: 'A count, live', sql: `LIVE SELECT COUNT(*) AS total\nFROM ${quoteName(name)};` },
    { title: 'Each new row', sql: `SELECT *\nFROM ${quoteName(name)}\nEMIT CHANGES;` },
  ];
}
