import { expect, test } from 'vitest';
import { choose, type Data, type Wishes } from '../../src/client/chart/choice';
import { BARS_MAX, buildFigure, formatValue, LINES_MAX } from '../../src/client/chart/figure';
import { splitAtGaps } from '../../src/client/chart/gaps';
import { Palette } from '../../src/client/chart/palette';
import { thinOut, timeTicks, valueTicks } from '../../src/client/chart/scales';
import { embeddingHtml } from '../../src/pages/sql/charts';

const T = Date.UTC(2026, 0, 1);

/** `columns` is like `k STRING KEY, n`. A column without a type is not declared. */
function dataOf(form: Data['form'], columns: string, ...rows: unknown[][]): Data {
  const parts = columns.split(', ').map((column) => column.split(' '));
  return {
    form,
    columns: parts.map(([name = '', type = 'JSON', key]) => ({ name, type, key: key === 'KEY' })),
    rows: rows.map((row) => (column) => JSON.stringify(row[parts.findIndex(([name]) => name === column)])),
  };
}

function figureOf(data: Data, wishes?: Wishes) {
  return buildFigure(data, choose(data, wishes));
}

// prettier-ignore
test.each([
  ['number: n', dataOf('fixed', 'n BIGINT', [7])],
  ['number: bytes', dataOf('fixed', 'bytes BIGINT', [T])],
  ['number: n', dataOf('table', 'n BIGINT')],
  ['bars: n by k', dataOf('table', 'k JSON KEY, n, newest', ['a', 1, 'x'])],
  ['bars: n by status', dataOf('table', 'status INT KEY, n BIGINT', [404, 1])],
  ['bars: n by user_id', dataOf('sorted', 'rn, user_id, n', [1, 7, 5], [2, 8, 4])],
  ['bars: n by k', dataOf('fixed', 'k, last TIMESTAMP, n', ['a', 1, 1], ['b', 2, 1])],
  ['lines: n by k', dataOf('table', 'WINDOWEND, WINDOWSTART, k JSON KEY, n', [10, 0, 'a', 1])],
  ['lines: n by k', dataOf('fixed', 'at, k, n', [T, 'a', 1], [T + 1, 'a', null], [T + 2, 'b', 2])],
  ['lines: low and high', dataOf('sorted', 'day, low, high', ['2026-01-01', 1, 2], ['2026-01-02', 1, 2])],
  ['lines: n', dataOf('stream', 'day DATE, n INT')],
  ['bars: n by k', { ...dataOf('sorted', 'k, n', ['a', 1]), isLive: true }],
  [undefined, dataOf('stream', 'n', [1])],
  [undefined, dataOf('fixed', 'k, other', ['a', 'b'], ['c', 'd'])],
  [undefined, dataOf('fixed', 'a, b, c, n', ['a', 'b', 'c', 1], ['a', 'b', 'd', 2])],
])('the columns decide the chart: %s (%#)', (expected, data) => {
  const figure = figureOf(data);
  expect(figure && `${figure.kind}: ${figure.title}`).toBe(expected);
});

// prettier-ignore
test.each([
  ['minutes', 60_000, [0, 1, 2, 30, 31], [3, 2]],
  ['minutes without a neighbour', 60_000, [0, 2, 5], [1, 1, 1]],
  ['two minutes', 60_000, [1, 9], [1, 1]],
  ['windows of five minutes', 60_000, [5, 10], [2]],
  ['days with a change of the clocks', 3_600_000, [5, 29, 52, 100], [3, 1]],
  ['months', 86_400_000, [0, 31, 59, 90, 151], [4, 1]],
  ['single events', 1, [0, 900, 2100, 2150, 4000, 60_000], [5, 1]],
])('a line of %s has a gap where rows are missing', (_, unit, times, lengths) => {
  const figure = figureOf(dataOf('sorted', 'at TIMESTAMP, n', ...times.map((time) => [T + time * unit, 50])));
  const parts = figure?.kind === 'lines' ? figure.lines.flatMap((line) => splitAtGaps(line.points, line.stepMsMax)) : [];
  expect(parts.map((part) => part.length)).toEqual(lengths);
});

test('a wish counts only if the columns allow it', () => {
  const data = dataOf('fixed', 'k, n, m', ['a', 1, 2], ['b', 3, 4]);
  expect(figureOf(data, { kind: 'lines', value: 'k' })).toMatchObject({ kind: 'bars', title: 'n by k' });
  expect(figureOf(data, { kind: 'number', value: 'm' })).toMatchObject({
    json: '2',
    label: 'a',
    notes: ['The first of 2 rows.'],
  });
});

test('bars keep the order of ORDER BY, and say what they leave out', () => {
  const rows = [...Array.from({ length: 30 }, (_, n) => [`k${n}`, n]), ['none', null]];
  const [sorted, table] = (['sorted', 'table'] as const).map((form) =>
    figureOf(dataOf(form, 'k, n', ...rows)),
  );
  expect(sorted).toMatchObject({ bars: { 0: { label: 'k0' }, length: BARS_MAX } });
  expect(table).toMatchObject({
    bars: { 0: { label: 'k29' }, length: BARS_MAX },
    notes: ['The longest 20 of 30 bars.', 'Not drawn: 1 row without a number.'],
  });
});

test('a bar of a stream has the newest row of its key', () => {
  expect(figureOf(dataOf('stream', 'k, n', ['a', 5], ['b', 2], ['a', 1]))).toMatchObject({
    bars: [{ label: 'b' }, { label: 'a', value: 1 }],
    notes: ['Each bar shows the newest row of its key.'],
  });
});

test('lines are in the order of time, and say what they leave out', () => {
  const rows = Array.from({ length: 20 }, (_, n) => [T - n, `k${n % 10}`, n]);
  expect(figureOf(dataOf('stream', 'ts, k, n', ...rows, [T, 'k0', 'NaN']))).toMatchObject({
    lines: { 0: { label: 'k2', points: [{ value: 12 }, { value: 2 }] }, length: LINES_MAX },
    notes: ['The 8 lines with the largest sums, of 10.', 'Not drawn: 1 point without a time or a number.'],
  });
});

test.each([
  ['9007199254740993', '9,007,199,254,740,993'],
  ['9007199254740993.126', '9,007,199,254,740,993.13'],
  ['1234.5', '1,234.50'],
  ['0.000123456', '0.0001235'],
  ['null', '–'],
])('the value %s reads %s', (json, text) => {
  expect(formatValue(json)).toBe(text);
});

test.each([
  [3, 38, '0 10 20 30 40'],
  [0, 0, '0 0.5 1'],
  [5, 5, '0 2 4 6'],
  [-1500, 2500, '-2K -1K 0 1K 2K 3K'],
  [20.1, 20.4, '20.1 20.2 20.3 20.4'],
  [2 ** 60, 2 ** 60 + 256, '0E0 5E17 1E18 1.5E18'],
])('the axis for %d to %d has %s', (min, max, expected) => {
  expect(valueTicks(min, max).map(({ text }) => text)).toEqual(expected.split(' '));
});

test.each([
  [20_000, 'Jan 1, 00:00:05, 00:00:10, 00:00:15, 00:00:20'],
  [86_400_000, 'Jan 1, 06:00, 12:00, 18:00, Jan 2'],
  [100 * 86_400_000, '2026-01, 2026-02, 2026-03, 2026-04'],
  [2500 * 86_400_000, '2026, 2028, 2030, 2032'],
])('the axis for %d ms has %s', (span, expected) => {
  expect(timeTicks(T, T + span, 4).map(({ text }) => text)).toEqual(expected.split(', '));
});

test('a long line has two points for a pixel, and keeps its peak', () => {
  const points = Array.from({ length: 10_000 }, (_, time) => ({ time, value: time % 7, json: '' }));
  const peak = { time: 4321, value: 99, json: '' };
  const thinned = thinOut(points.with(peak.time, peak), (time) => Math.floor(time / 100));
  expect(thinned).toHaveLength(200);
  expect(thinned).toContain(peak);
});

test('the lines for a page keep the text of any query', () => {
  const sql = "SELECT '</script><!--${1}\\' AS `a`\nFROM t";
  const html = embeddingHtml({ url: 'http://127.0.0.1:8080', sql, needsTicket: false });
  expect(html.match(/<[/!]\S*/g)).toEqual(['</div>', '</script>']);
  const [, literal = ''] = /sql: (`[^]*`),/.exec(html) ?? [];
  expect(new Function(`return ${literal}`)()).toBe(sql);
});

test('a key has one colour in all charts of a palette, whatever else they show', () => {
  const palette = new Palette();
  const [left, right] = [{}, {}];
  palette.assign(left, ['a', 'b', 'c']);
  expect(Object.fromEntries(palette.assign(right, ['d', 'c']))).toEqual({ c: 2, d: 3 });
  expect(Object.fromEntries(palette.assign(left, ['d', 'b']))).toEqual({ b: 1, d: 3 });
  expect(Object.fromEntries(palette.assign(right, ['e', 'b', 'c']))).toEqual({ b: 1, c: 2, e: 0 });
  palette.release(left);
  palette.release(right);
  expect(palette.assign({}, ['c']).get('c')).toBe(0);
});

test('the keys of one chart stay distinct and keep their colours when a page has more keys than colours', () => {
  const palette = new Palette();
  const keys = Array.from({ length: LINES_MAX }, (_, index) => `k${index}`);
  const [full, other] = [{}, {}];
  palette.assign(full, keys);
  expect(palette.assign(other, ['extra']).get('extra')).toBe(0);
  expect(Object.fromEntries(palette.assign(other, ['k0', 'k1', 'extra']))).toEqual({
    extra: 0,
    k0: 2,
    k1: 1,
  });
  expect([...palette.assign(full, keys).values()]).toEqual(keys.map((_, index) => index));
});
