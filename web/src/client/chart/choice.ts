// Which chart fits a result, and which columns it shows. The types of the columns decide, and their values if the
// columns are not declared.

import { groupBy } from '../../collections';

export const KINDS = ['lines', 'bars', 'number'] as const;
export type Kind = (typeof KINDS)[number];

export interface Column {
  name: string;
  type: string;
  key: boolean;
}

/** The JSON text of the value in a column. Numbers stay text, so that labels have all digits. */
export type Cells = (column: string) => string;

export interface Data {
  columns: Column[];
  /** The rows, in order of arrival. */
  rows: Cells[];
  /**
   * The form of the result. A query without `EMIT` is `fixed`, or `sorted` if it has `ORDER BY`. A query with
   * `EMIT` is a `table` or a `stream`.
   */
  form: 'fixed' | 'sorted' | 'table' | 'stream';
  /** Whether the number of rows can change. The chart should then keep its kind. */
  isLive?: boolean;
}

/** What the user has asked for. A preference that does not fit the result is ignored. */
export interface Wishes {
  kind?: string;
  /** The name of the column with the numbers. */
  value?: string;
}

export interface Choice {
  /** The kind of chart; `undefined` if the rows are better read as a table. */
  kind?: Kind;
  /** All kinds that the columns allow. */
  kinds: Kind[];
  time?: Column;
  /** The columns that together name a line or a bar. */
  labels: Column[];
  /** All columns that could be drawn. */
  numbers: Column[];
  /** The columns that are drawn. There can be several only in a line chart without label columns. */
  values: Column[];
}

type Role = 'time' | 'likely time' | 'number' | 'label' | 'none';

const SAMPLE_ROWS = 100;
/** The maximum number of label columns besides keys. A result with more is a list of records, not a chart. */
const LABELS_MAX = 2;
const DAY_MS = 86_400_000;
const NUMERIC_TYPE = /^(INT|BIGINT|DOUBLE|DECIMAL)/;
const WINDOW_NAME = /^window_?(start|end)$/i;
const TIME_NAME = /^(rowtime|timestamp|ts)$/i;
const ID_NAME = /^(.*_)?id$|^row(key|partition)$/i;
const POSITION_NAME = /^(rn|rank|row_?(num|number|offset))$/i;
const ISO_TIME = /^"(\d{4}-\d\d(?:-\d\d)?)(?:[T ](\d\d:\d\d(?::\d\d(?:\.\d+)?)?)(Z|[+-]\d\d:\d\d)?)?"$/;

/** Determines the form of a result. The SQL of a named query is unknown, so its rows keep their order. */
export function formOf(
  sql: string | undefined,
  { push, live, kind }: { push?: boolean; live?: boolean; kind?: string },
): Data['form'] {
  if (push && !live) return kind === 'table' ? 'table' : 'stream';
  return sql === undefined || /\border\s+by\b/i.test(sql) ? 'sorted' : 'fixed';
}

export function choose(data: Data, wishes: Wishes = {}): Choice {
  const sample = data.rows.slice(0, SAMPLE_ROWS);
  const roles = groupBy(data.columns, (column) => roleOf(column, sample));
  const times = roles.get('time') ?? [];
  const numbers = roles.get('number') ?? [];
  // A large sum can look like a time.
  (numbers.length > 0 ? times : numbers).push(...(roles.get('likely time') ?? []));
  numbers.sort((a, b) => Number(POSITION_NAME.test(a.name)) - Number(POSITION_NAME.test(b.name)));
  const texts = roles.get('label') ?? [];
  const labels = texts.some(({ key }) => key) ? texts.filter(({ key }) => key) : texts;
  const time = times.find(({ name }) => /start$/i.test(name)) ?? times[0];

  const fits = { lines: time !== undefined, bars: data.columns.length > 1, number: true };
  const kinds = numbers.length > 0 ? KINDS.filter((kind) => fits[kind]) : [];
  const usual = kinds.length > 0 ? usualKind(data, sample, time, labels) : undefined;
  const kind = kinds.find((kind) => kind === wishes.kind) ?? usual;
  const wished = numbers.filter(({ name }) => name === wishes.value);
  const all = kind === 'lines' && labels.length === 0 ? numbers : numbers.slice(0, 1);
  const values = wished.length > 0 ? wished : all;
  const choice = {
    kind,
    kinds,
    time,
    labels: labels.filter(({ key }, index) => key || index < LABELS_MAX),
    numbers,
    values,
  };
  if (kind !== 'bars' || labels.length > 0) return choice;
  // Without a text, the time names a bar, or else another column does.
  if (time) return { ...choice, labels: [time] };
  const drawn = wished.length > 0 ? wished : numbers.slice(-1);
  return { ...choice, values: drawn, labels: data.columns.filter((it) => it !== drawn[0]).slice(0, 1) };
}

/** Whether the time column names a period, such as a window, that each row covers. */
export function isPeriod(time: Column): boolean {
  return time.key || WINDOW_NAME.test(time.name);
}

/** Parses a JSON number. Returns NaN if the value is not a number, or is too large to draw. */
export function readNumber(json: string): number {
  const number = Number(json);
  return Math.abs(number) < 1e300 ? number : NaN;
}

/** Parses a time to milliseconds since 1970, or NaN. A string without a time zone is read as UTC. */
export function readTime(json: string, { type }: Column): number {
  const [, date, clock, zone = 'Z'] = ISO_TIME.exec(json) ?? [];
  if (date) return Date.parse(clock ? `${date}T${clock}${zone}` : date);
  return new Date(Number(json) * (type === 'DATE' ? DAY_MS : 1)).getTime();
}

function roleOf(column: Column, sample: Cells[]): Role {
  const { name, type, key } = column;
  if (type === 'TIMESTAMP' || type === 'DATE' || WINDOW_NAME.test(name)) return 'time';
  const values = sample.map((cells) => cells(name)).filter((json) => json !== 'null');
  const isNumeric = type === 'JSON' ? most(values, /^-?\d/) : NUMERIC_TYPE.test(type);
  if (isNumeric) {
    // The years 2001 to 2096.
    const isLikeTime = most(values, /^[123]\d{12}$/);
    if (TIME_NAME.test(name) || (key && isLikeTime)) return 'time';
    if (key || ID_NAME.test(name)) return 'label';
    return isLikeTime ? 'likely time' : 'number';
  }
  if (most(values, ISO_TIME)) return 'time';
  if (type === 'JSON') return key || most(values, /^["tf]/) ? 'label' : 'none';
  return ['STRING', 'BOOLEAN', 'TIME'].includes(type) ? 'label' : 'none';
}

function usualKind(
  { rows, form, isLive }: Data,
  sample: Cells[],
  time: Column | undefined,
  labels: Column[],
): Kind | undefined {
  if (labels.filter(({ key }) => !key).length > LABELS_MAX) return undefined;
  const isFixed = !isLive && (form === 'fixed' || form === 'sorted');
  if (isFixed && rows.length < 2) return rows.length === 1 ? 'number' : undefined;
  if (labels.length === 0) {
    if (time) return 'lines';
    return form !== 'stream' && rows.length < 2 ? 'number' : undefined;
  }
  if (!time) return 'bars';
  if (form === 'stream' || isPeriod(time)) return 'lines';
  // With one row for each key, as after `MAX(time)`, each line would be a point.
  const keys = new Set(sample.map((cells) => labels.map(({ name }) => cells(name)).join()));
  return keys.size === sample.length ? 'bars' : 'lines';
}

/**
 * Whether more than half of the values match, so that a few odd values do not change the type of a column.
 */
function most(values: string[], pattern: RegExp): boolean {
  return values.filter((json) => pattern.test(json)).length > values.length / 2;
}
