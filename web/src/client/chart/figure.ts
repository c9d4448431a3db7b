// What a chart shows of the rows, within its limits, and the notes that say what it leaves out.

import { formatCount, formatList, plural } from '../../format';
import { unquote } from '../../records/json';
import { isPeriod, readNumber, readTime, type Cells, type Choice, type Column, type Data } from './choice';
import { findPeriod, longestStep } from './gaps';

/** The maximum number of lines in a chart. Each has its own colour. */
export const LINES_MAX = 8;
export const BARS_MAX = 20;
const LABEL_CHARACTERS_MAX = 200;

export interface Value {
  /** The approximate number, for positions and lengths. */
  value: number;
  /** The exact number, as JSON text. */
  json: string;
}

export interface Point extends Value {
  time: number;
}

export interface Line {
  /** Identifies the line. Its label cannot: the lines of `1` and `"1"` have the same label. */
  id: string;
  label: string;
  /** The points of the line, in time order. There is at least one. */
  points: Point[];
  /** The longest time between two connected points. Where points are further apart, the line has a gap. */
  stepMsMax: number;
}

export interface Bar extends Value {
  label: string;
}

export type Figure = { title: string; notes: string[] } & (
  | { kind: 'lines'; lines: Line[] }
  | { kind: 'bars'; bars: Bar[] }
  | { kind: 'number'; json?: string; label: string }
);

/** Builds the figure for the chosen chart; `undefined` if the choice has no kind or no value column. */
export function buildFigure(data: Data, choice: Choice): Figure | undefined {
  const [column] = choice.values;
  if (!column || !choice.kind) return undefined;
  if (choice.kind === 'number') return buildNumber(data, choice, column);
  if (choice.kind === 'bars') return buildBars(data, choice, column);
  return choice.time && buildLines(data, choice, choice.time);
}

/**
 * Formats a JSON number with thousands separators. The integer part keeps all digits. From 10 upwards, a
 * fraction has two digits, like an amount of money.
 */
export function formatValue(json: string): string {
  if (json === 'null') return '–';
  if (/^-?\d+$/.test(json)) return BigInt(json).toLocaleString('en-US');
  if (!/^-?\d+\.\d+$/.test(json)) return json;
  const isSmall = Math.abs(Number(json)) < 10;
  const format = isSmall
    ? { maximumSignificantDigits: 4 }
    : { minimumFractionDigits: 2, maximumFractionDigits: 2 };
  // Browsers format a text without a loss of digits.
  return new Intl.NumberFormat('en-US', format).format(json as `${number}`);
}

/** Formats a time in UTC, without trailing parts that are zero. */
export function formatTime(time: number): string {
  return new Date(time)
    .toISOString()
    .replace(/(T00:00:00\.000|:00\.000|\.000)?Z$/, '')
    .replace('T', ' ');
}

function buildLines({ rows }: Data, { labels, values }: Choice, timeColumn: Column): Figure {
  const found = new Map<string, { cells: Cells; name: string; points: Point[]; size: number }>();
  const times = [];
  let missing = 0;
  for (const cells of rows) {
    const time = readTime(cells(timeColumn.name), timeColumn);
    if (!Number.isNaN(time)) times.push(time);
    for (const { name } of values) {
      const json = cells(name);
      const value = readNumber(json);
      if (Number.isNaN(time + value)) {
        missing += 1;
        continue;
      }
      const id = labels.length > 0 ? idOf(cells, labels) : name;
      const line = found.get(id) ?? { cells, name, points: [], size: 0 };
      found.set(id, line);
      line.points.push({ time, value, json });
      line.size += Math.abs(value);
    }
  }
  const periodMs = findPeriod(times, isPeriod(timeColumn));
  const lines = [...found]
    .sort(([, a], [, b]) => b.size - a.size)
    .slice(0, LINES_MAX)
    .map(([id, { cells, name, points }]) => ({
      id,
      label: labels.length > 0 ? labelOf(cells, labels) : name,
      points: points.sort((a, b) => a.time - b.time),
      stepMsMax: longestStep(
        points.map(({ time }) => time),
        periodMs,
      ),
    }))
    .sort((a, b) => a.label.localeCompare(b.label, 'en', { numeric: true }));
  const notes = [];
  if (found.size > LINES_MAX)
    notes.push(`The ${LINES_MAX} lines with the largest sums, of ${formatCount(found.size)}.`);
  if (missing > 0) notes.push(`Not drawn: ${plural(missing, 'point')} without a time or a number.`);
  return { kind: 'lines', title: titleOf(values, labels), lines, notes };
}

function buildBars({ rows, form }: Data, { labels, time }: Choice, column: Column): Figure {
  const current =
    form === 'stream' ? [...new Map(rows.map((cells) => [idOf(cells, labels), cells])).values()] : rows;
  const all = current
    .map((cells) => ({ cells, json: cells(column.name), value: readNumber(cells(column.name)) }))
    .filter(({ value }) => !Number.isNaN(value));
  if (form !== 'sorted') all.sort((a, b) => Math.abs(b.value) - Math.abs(a.value));
  const shown = all.slice(0, BARS_MAX);
  // Labels that are times or numbers have an order of their own, as in a histogram.
  if (form !== 'sorted')
    shown.sort((a, b) => placeOf(a.cells, labels) - placeOf(b.cells, labels) || b.value - a.value);
  // The time tells the bars of one key apart.
  const repeats = new Set(shown.map(({ cells }) => idOf(cells, labels))).size < shown.length;
  const names = repeats && time && !labels.includes(time) ? [...labels, time] : labels;
  const bars = shown.map(({ cells, json, value }) => ({ label: labelOf(cells, names, time), json, value }));
  const notes = [];
  if (current.length < rows.length) notes.push('Each bar shows the newest row of its key.');
  if (all.length > BARS_MAX)
    notes.push(`The ${form === 'sorted' ? 'first' : 'longest'} ${BARS_MAX} of ${plural(all.length, 'bar')}.`);
  if (all.length < current.length)
    notes.push(`Not drawn: ${plural(current.length - all.length, 'row')} without a number.`);
  return { kind: 'bars', title: titleOf([column], labels), bars, notes };
}

function buildNumber({ rows, form }: Data, { labels, time }: Choice, column: Column): Figure {
  let cells = form === 'stream' ? rows.at(-1) : rows[0];
  if (time && form !== 'stream') {
    let newest = -Infinity;
    for (const row of rows) {
      const rowTime = readTime(row(time.name), time);
      if (rowTime > newest) [cells, newest] = [row, rowTime];
    }
  }
  const which = time || form === 'stream' ? 'newest' : 'first';
  return {
    kind: 'number',
    title: column.name,
    json: cells?.(column.name),
    label: cells ? labelOf(cells, time ? [...labels, time] : labels, time) : '',
    notes: rows.length > 1 ? [`The ${which} of ${plural(rows.length, 'row')}.`] : [],
  };
}

function titleOf(values: Column[], labels: Column[]): string {
  const title = formatList(values.map(({ name }) => name));
  return labels.length > 0 ? `${title} by ${formatList(labels.map(({ name }) => name))}` : title;
}

function idOf(cells: Cells, labels: Column[]): string {
  return labels.map(({ name }) => cells(name)).join();
}

/** The numeric value of a row's first label; NaN if that label is not a number. */
function placeOf(cells: Cells, [first]: Column[]): number {
  return first ? readNumber(cells(first.name)) : NaN;
}

function labelOf(cells: Cells, labels: Column[], timeColumn?: Column): string {
  const parts = labels.map((column) => {
    const json = cells(column.name);
    const time = column === timeColumn || column.type === 'TIME' ? readTime(json, column) : NaN;
    if (Number.isNaN(time)) return unquote(json).slice(0, LABEL_CHARACTERS_MAX) || '""';
    return column.type === 'TIME' ? new Date(time).toISOString().slice(11, 19) : formatTime(time);
  });
  return parts.join(' · ');
}
