import { expect, test } from 'vitest';
import type { Source } from '../../src/pages/sql/catalog';
import { cellsOf } from '../../src/pages/sql/cells';
import { suggest } from '../../src/pages/sql/completion';
import { splitLines } from '../../src/pages/sql/requests';
import { ResultBuilder, ROWS_MAX } from '../../src/pages/sql/result';
import { divideAt, lastStatement, quoteName, rangeOf } from '../../src/pages/sql/text';

test.each([
  ['SELECT 1', 'SELECT 1'],
  [
    "DROP TABLE a; -- b;\n SELECT ';', \"it's;\" /* ; */ FROM `;`; # c;",
    "SELECT ';', \"it's;\" /* ; */ FROM `;`",
  ],
  ["a; b 'c'';", "b 'c'';"],
  [' ; -- nothing', ''],
  ["SELECT j->from #>> '{a}' FROM t; DELETE FROM t", 'DELETE FROM t'],
  ['#> a; b\nSELECT j #--- c; d', 'SELECT j'],
])('the last statement of %j is %j', (text, expected) => {
  expect(lastStatement(text).text).toBe(expected);
});

test('the statements after a suspicious one keep their places and the last SET, and no earlier one stays', () => {
  const text = "SET 'a'='b'; INSERT '🌊;';\nSET 'a'='c'; DELETE x; -- why\nSELECT 1";
  const from = text.indexOf('DELETE');
  const range = { from, to: from + 'DELETE x'.length };
  expect(divideAt(text, range)).toEqual({
    statement: `${' '.repeat(25)}\n${' '.repeat(13)}DELETE x`,
    rest: `${' '.repeat(25)}\nSET 'a'='c';${' '.repeat(17)}\nSELECT 1`,
  });
  expect(divideAt(text.replace('SELECT 1', ';'), range).rest).toBeUndefined();
});

test('a name has quotes if it is no plain word', () => {
  expect(['größe', 'a-b', 'order', '1a', 'a"b'].map(quoteName).join(' ')).toBe(
    'größe "a-b" "order" "1a" "a""b"',
  );
});

test('the place of an error counts code points', () => {
  const text = '-- 🌊\nSELECT \'🌊🌊\', "a🌊" FROM t';
  const range = rangeOf(text, { line: 2, column: 14, length: 4 });
  expect(text.slice(range?.from, range?.to)).toBe('"a🌊"');
  expect(rangeOf(text, {})).toBeUndefined();
});

test.each([
  ['SELECT * FROM |', ['orders', '"a-b"']],
  ['SELECT o.| FROM Orders o JOIN "a-b" AS b', ['"of orders"']],
  ['SELECT b.of| FROM orders o JOIN "a-b" AS b', ['"of a-b"']],
  ['SELECT 1 FROM orders; SELECT x| FROM "a-b" WHERE y; SELECT 2 FROM orders', ['"of a-b"', 'ABS', 'AND']],
  ['PAUSE |', ['totals']],
  ['CREATE STREAM s (a INT) WITH (PARTITIONS=1, VAL|)', ['DEAD_LETTER_TOPIC', 'FORMAT', 'IDLE']],
  ['CREATE STREAM s WITH (value_format = |', ["'AVRO'", "'DELIMITED'", "'JSON'"]],
  ["CREATE STREAM s WITH (KEY_FORMAT='A|')", ['AVRO', 'DELIMITED', 'JSON']],
  ["CREATE STREAM s WITH (FORMAT='A|", ["AVRO'", "DELIMITED'", "JSON'"]],
  ["SELECT 1 FROM orders WHERE format = 'A|'", undefined],
  ["SELECT 'a|' FROM orders", undefined],
  ['SELECT 1 -- a|', undefined],
])('the options in %s begin with %j', async (text, expected) => {
  const catalog = {
    sources: ['orders', 'a-b'].map((name): Source => ({ name, topic: name, kind: 'topic' })),
    queries: [{ name: 'totals', state: 'RUNNING' as const }],
    functions: [{ name: 'ABS', signatures: [], description: '' }],
  };
  const found = await suggest(text.replace('|', ''), text.indexOf('|'), catalog, ({ name }) =>
    Promise.resolve([{ name: `of ${name}`, type: 'INT', key: false }]),
  );
  expect(found?.options.slice(0, 3).map(({ apply, label }) => apply ?? label)).toEqual(expected);
});

test('lines are whole wherever the response is divided', async () => {
  const bytes = new TextEncoder().encode('a🌊\nb\ncut');
  for (let at = 0; at <= bytes.length; at++) {
    const stream = new ReadableStream<Uint8Array>({
      start(controller) {
        controller.enqueue(bytes.subarray(0, at));
        controller.enqueue(bytes.subarray(at));
        controller.close();
      },
    });
    const lines = [];
    for await (const batch of splitLines(stream)) lines.push(...batch);
    expect(lines).toEqual(['a🌊', 'b']);
  }
});

function collect(kind: string, push: boolean, lines: object[]) {
  const builder = new ResultBuilder();
  for (const line of [{ type: 'columns', kind, push, columns: [] }, ...lines])
    builder.add(JSON.stringify(line), 7);
  return builder.build();
}

test('a live result has the rows, order, columns and warnings of its last whole version', () => {
  const lines = [
    { type: 'columns', kind: 'table', push: true, live: true },
    ...['a', 'b'].map((key) => ({ type: 'row', key, row: { n: 1 } })),
    { type: 'caught_up', order: ['b', 'a'], warnings: ['paused'] },
    { type: 'progress', age_ms: 9000 },
    { type: 'columns', kind: 'table', push: true, live: true },
    { type: 'row', key: 'c', row: { m: 1 } },
  ];
  expect(collect('table', true, lines)).toMatchObject({
    rows: [{ id: 'b' }, { id: 'a' }],
    columns: [{ name: 'n' }],
    warnings: ['paused'],
    ageMs: 9000,
  });
  expect(collect('table', true, [...lines, { type: 'caught_up', warnings: [] }])).toMatchObject({
    rows: [{ id: 'c' }],
    columns: [{ name: 'm' }],
    warnings: [],
    ageMs: 0,
  });
});

test('a row of a table changes in its place, and brings its new fields', () => {
  const { rows, columns } = collect('table', true, [
    ...['a', 'b', 'c'].map((key) => ({ type: 'row', key, row: { n: 1 } })),
    { type: 'caught_up' },
    { type: 'row', key: 'a', row: { n: 2, more: true } },
    { type: 'delete', key: 'b' },
  ]);
  expect(
    rows.map((row) => [row.id, row.arrivedAt, ...cellsOf(row, columns).map(({ text }) => text)]),
  ).toEqual([
    ['a', 7, '2', 'true'],
    ['c', undefined, '1', 'null'],
  ]);
});

test.each([
  ['stream', true, ROWS_MAX + 1, 2],
  ['stream', false, 0, ROWS_MAX - 1],
  ['table', true, '0', String(ROWS_MAX - 1)],
])('too many rows of a %s (push: %s) are cut', (kind, push, first, last) => {
  const lines = Array.from({ length: ROWS_MAX + 2 }, (_, n) => ({
    type: 'row',
    key: kind === 'table' ? String(n) : undefined,
    row: {},
  }));
  const { rows, isCut } = collect(kind, push, lines);
  expect([rows.length, rows[0]?.id, rows.at(-1)?.id, isCut]).toEqual([ROWS_MAX, first, last, true]);
});

test('the oldest windows of a table make room for new ones', () => {
  const keys = Array.from({ length: ROWS_MAX + 2 }, (_, n) => `{"window_start":${n},"window_end":${n + 1}}`);
  const { rows, isCut } = collect(
    'table',
    true,
    keys.map((key) => ({ type: 'row', key, row: {} })),
  );
  expect([rows[0]?.id, rows.at(-1)?.id, isCut]).toEqual([keys[2], keys.at(-1), true]);
});

test('large rows are cut by their size, and a problem is thrown', () => {
  const large = { type: 'row', row: { text: 'x'.repeat(12 * 2 ** 20) } };
  expect(collect('stream', true, [large, large, large]).rows.map(({ id }) => id)).toEqual([2, 1]);
  const problem = { code: 'sql-too-large', detail: 'too many groups' };
  expect(() => collect('table', false, [{ type: 'problem', problem }])).toThrow('too many groups');
});

test.each([
  ['BIGINT', '9007199254740993', 'number', '9007199254740993'],
  ['DECIMAL(3, 2)', '1.10', 'number', '1.10'],
  ['STRING', '"12"', 'text', '12'],
  ['JSON', '"12"', 'text', '"12"'],
  ['STRING', '"null"', 'text', 'null'],
  ['STRING', 'null', 'mark', 'null'],
  ['TIMESTAMP', '1517365101235', 'text', '2018-01-31T02:18:21.235Z'],
  ['TIMESTAMP', '9007199254740993', 'number', '9007199254740993'],
  ['DATE', '-1', 'text', '1969-12-31'],
  ['TIME', '61000', 'text', '00:01:01.000'],
])('the %s %s is the %s %s', (type, json, kind, text) => {
  expect(cellsOf({ id: 0, line: `{"type":"row","row":{"a":${json}}}` }, [{ name: 'a', type }])).toEqual([
    { kind, text },
  ]);
});
