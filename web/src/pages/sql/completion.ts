// SQL completion: which names and keywords fit at the cursor.

import type { Completion } from '@codemirror/autocomplete';
import type { Catalog, Source, SourceColumn } from './catalog';
import { nameOf, quoteName, RESERVED, scan, sourcesOf, type Token } from './text';

export const KEYWORDS = [
  ...RESERVED,
  ...(
    'ACCEPT ADVANCE AGGREGATE ALL ASC AT BY CANCEL CAST CHANGES CONFIG CONFLICT CREATE CROSS CUBE CURRENT ' +
    'CURRENT_DATE CURRENT_TIMESTAMP DAY DAYS DELETE DESC DESCRIBE DO DROP END ERRORS ESCAPE EXCEPT EXCLUDED ' +
    'EXISTS EXPLAIN EXTRACT FILTER FINAL FIRST FOLLOWING FULL FUNCTION FUNCTIONS GRACE GROUPING GROUPS HEADER ' +
    'HEADERS HOPPING HOUR HOURS IF ILIKE INNER INSERT INTERSECT INTERVAL INTO KEY LAST LEFT LIVE LOSS ' +
    'MILLISECONDS MINUTE MINUTES MODULE MATERIALIZED MONTH NOTHING NULLS OFFSET OUTER OVER PAUSE PERIOD PRECEDING ' +
    'PRIMARY QUALIFY QUERIES RANGE REBUILD REFRESH REPEATS REPLACE RESUME RETENTION RETURNING RETURNS RIGHT ' +
    'ROLLUP ROW ROWS SECOND SECONDS SESSION SET SETS SHOW SIZE SLIDING SOURCE STREAM STREAMS TABLE TABLES ' +
    'TERMINATE TOPIC TOPICS TUMBLING UNBOUNDED UNION UPDATE USING VALUES VIEW VIEWS WARNINGS WEEK WITH WITHIN ' +
    'YEAR ZONE'
  ).split(' '),
];
export const TYPES =
  'BIGINT BOOLEAN BYTES DATE DECIMAL DOUBLE INT JSON MAP STRING STRUCT TIME TIMESTAMP VARCHAR'.split(' ');

const PSEUDO_COLUMNS = 'ROWKEY ROWOFFSET ROWPARTITION ROWTIME ROWVALUE WINDOWEND WINDOWSTART'.split(' ');

const PROPERTIES = (
  'DEAD_LETTER_TOPIC FORMAT IDLE KAFKA_TOPIC KEY_FORMAT KEY_SCHEMA_FULL_NAME KEY_SCHEMA_ID LATE_TOPIC ON_ERROR ' +
  'PARTITIONS REPLICAS SHARED_TIME START TABLE_HISTORY TIMESTAMP TIMESTAMP_FORMAT VALUE_DELIMITER VALUE_FORMAT ' +
  'VALUE_SCHEMA_FULL_NAME VALUE_SCHEMA_ID WRAP_SINGLE_VALUE CONNECT_TYPES QUERY_ID'
).split(' ');
const VALUE_FORMATS = ['AVRO', 'DELIMITED', 'JSON', 'JSON_SR', 'KAFKA', 'PROTOBUF'];
const FORMATS = new Map([
  ['FORMAT', VALUE_FORMATS],
  ['KEY_FORMAT', [...VALUE_FORMATS, 'NONE', 'TEXT']],
  ['VALUE_FORMAT', VALUE_FORMATS],
]);

/**
 * Suggests completions, which replace the text between `from` and the cursor. There are none in comments and
 * numbers, and only the formats in a string.
 */
export async function suggest(
  text: string,
  cursor: number,
  catalog: Pick<Catalog, 'sources' | 'queries' | 'functions'>,
  columnsOf: (source: Source) => Promise<SourceColumn[]>,
): Promise<{ from: number; options: Completion[] } | null> {
  const tokens = scan(text);
  const current = tokens.find(({ kind, from, to }) => kind !== 'symbol' && from < cursor && cursor <= to);
  const from = current?.from ?? cursor;
  const statement = statementAt(tokens, from);
  const before = statement.filter(({ to }) => to <= from).reverse();
  const [previous, qualifier] = before;
  const word = previous?.text.toUpperCase() ?? '';

  const formats = word === '=' && isInProperties(before) && FORMATS.get(qualifier?.text.toUpperCase() ?? '');
  if (formats && current?.kind === 'string') {
    const quote = text[cursor] === "'" ? '' : "'";
    return { from: from + 1, options: formats.map((label) => ({ label, apply: label + quote })) };
  }
  if (current && (current.kind !== 'word' || /^\d/.test(current.text))) return null;
  if (formats) return { from, options: formats.map((label) => ({ label, apply: `'${label}'` })) };
  if (['(', ','].includes(word) && isInProperties(before))
    return { from, options: PROPERTIES.map((label) => ({ label, detail: 'property' })) };
  if (['FROM', 'JOIN', 'INTO', 'DESCRIBE'].includes(word))
    return { from, options: catalog.sources.map(({ name, kind }) => nameOption(name, kind)) };
  if (['PAUSE', 'REBUILD', 'RESUME', 'TERMINATE'].includes(word))
    return { from, options: catalog.queries.map(({ name }) => nameOption(name, 'query')) };

  const sources = sourcesOf(statement)
    .filter(({ alias }) => word !== '.' || isSame(alias, nameOf(qualifier)))
    .flatMap(
      ({ name }) =>
        catalog.sources.find((source) => source.name === name) ??
        catalog.sources.filter((source) => isSame(source.name, name)),
    );
  const columns = (await Promise.all(sources.map(columnsOf))).flat();
  const options = columns.map(({ name, type }) => ({ ...nameOption(name, type), boost: 2 }));
  if (word === '.') return { from, options };
  const functions = catalog.functions.map(({ name, signatures, description }) => ({
    label: name,
    detail: 'function',
    info: [...signatures, description].join('\n'),
  }));
  const words = [...KEYWORDS, ...TYPES, ...PSEUDO_COLUMNS].map((label) => ({ label }));
  return { from, options: [...options, ...functions, ...words] };
}

function statementAt(tokens: Token[], at: number): Token[] {
  const start = tokens.findLastIndex(({ text, to }) => text === ';' && to <= at) + 1;
  const end = tokens.findIndex(({ text }, index) => text === ';' && index >= start);
  return tokens.slice(start, end < 0 ? undefined : end).filter(({ kind }) => kind !== 'comment');
}

/** Whether the last bracket is that of `WITH (`. The tokens are in reverse order. */
function isInProperties(before: Token[]): boolean {
  const bracket = before.findIndex(({ text }) => text === '(' || text === ')');
  return before[bracket]?.text === '(' && before[bracket + 1]?.text.toUpperCase() === 'WITH';
}

function nameOption(name: string, detail: string): Completion {
  return { label: name, detail, apply: quoteName(name) };
}

function isSame(name: string, other?: string): boolean {
  return name.toLowerCase() === other?.toLowerCase();
}
