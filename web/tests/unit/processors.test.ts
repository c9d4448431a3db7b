import { expect, test } from 'vitest';
import { isUnwrittenRow, readLetter } from '../../src/pages/dead-letters/letters';
import {
  DURATION,
  flagWithDefault,
  inObject,
  nameAt,
  ONE_OR_LIST,
  START,
  TEXT,
  VALUE,
} from '../../src/pages/processors/editor/codecs';
import type { Processor } from '../../src/pages/processors/requests';
import { causesOf, describeDistance, sidesOf, stagesOf } from '../../src/pages/processors/stages';
import {
  chooseWindow,
  currentInSink,
  fromLate,
  fromSink,
  rowsOf,
} from '../../src/pages/processors/windows/rows';
import { timingOf } from '../../src/pages/processors/windows/time';
import { setAt } from '../../src/records/edit';
import { formatGroupKey, NULL_KEY, type StoredRecord } from '../../src/records/payload';

function record(key: string, value_text?: string): StoredRecord {
  return { partition: 0, offset: 0, timestamp: 7, timestamp_type: 'create', headers: [], key, value_text };
}

function row(key: string, start: number, end: number, value?: string): StoredRecord {
  const window = JSON.stringify({ key, window_start: start, window_end: end });
  return record(window, value && setAt(window, '/value', value));
}

function valuesOf(...records: StoredRecord[]) {
  return rowsOf(
    records.flatMap((record) => fromSink(record) ?? []),
    [],
  ).map(({ key, windows }) => [key, ...windows.map(({ value }) => value)]);
}

test.each([
  ['{"n":9007199254740993,"a":1}', '/a', '1.10', '{"n":9007199254740993,"a":1.10}'],
  ['{}', '/steps/-/filter', '{}', '{"steps":[{"filter":{}}]}'],
  ['{"a":[1,2,3]}', '/a/1', undefined, '{"a":[1,3]}'],
  ['{"a":"key"}', '/a/json', '"/b"', '{"a":{"json":"/b"}}'],
  ['{}', '/a/b', undefined, '{}'],
  ['{"a/~":1}', '/a~1~0', '2', '{"a/~":2}'],
])('a change of %s at %s leaves the rest as it is', (text, pointer, value, expected) => {
  expect(setAt(text, pointer, value)).toBe(expected);
});

test.each([
  ['90 s', '90000', DURATION],
  ['2 d', '172800000', DURATION],
  ['-1 h', '-3600000', DURATION],
  ['[]', '{"json":[]}', inObject('json', ONE_OR_LIST)],
  ['tail:10', '"tail:10"', START],
  ['soon', '"soon"', DURATION],
  ['9007199254740993', '9007199254740993', VALUE],
  ['"12"', '"12"', VALUE],
  ['words', '"words"', VALUE],
  ['/a', '{"json":"/a"}', inObject('json', ONE_OR_LIST)],
  ['/a, /b', '{"json":["/a","/b"]}', inObject('json', ONE_OR_LIST)],
])('the field text %s is %s in the document, and back', (text, json, codec) => {
  expect(codec.toJson(text)).toBe(json);
  expect(codec.toText(json)).toBe(text);
});

test('a field keeps the other members of its object, and reads a date and pasted JSON', () => {
  expect(inObject('json', TEXT).toJson('/b', '{"json":"/a","unit":"s"}')).toBe('{"json":"/b","unit":"s"}');
  expect(inObject('json', TEXT).toJson('/b', '"record"')).toBe('{"json":"/b"}');
  expect(START.toJson('2026-01-31 12:00')).toBe('"time:2026-01-31 12:00"');
  expect(VALUE.toJson('\uFEFF{"a":1}')).toBe('{"a":1}');
});

test('the stages name the unit of the time, the source of a key, and the offset of windows', () => {
  const document = {
    sources: [{ topic: 'in' }],
    timestamp: { json: '/t', unit: 's' },
    steps: [{ rekey: { json: '/id', of: 'key' } }],
    group_by: { json: [] },
    window: { tumbling: { size_ms: 86_400_000, offset_ms: -3_600_000 } },
    aggregate: { count: {} },
    sink: { topic: 'out' },
  };
  const processor = { name: 'p', tasks: [], document, text: JSON.stringify(document) };
  expect(stagesOf(processor as unknown as Processor).map(({ note }) => note)).toEqual([
    'source, time at /t in s',
    'by /id of the key',
    'offset -1 h, default grace',
    'all in one group',
    'one row per change',
  ]);
});

test('an output keeps its topic while its name passes through that of another output', () => {
  const before = '{"a":{"topic":"x"},"b":{"topic":"y"}}';
  expect(nameAt(1).toJson('a', before)).toBe('{"a":{"topic":"x"},"a":{"topic":"y"}}');
  expect(nameAt(1).toText(nameAt(1).toJson('a2', before) ?? '')).toBe('a2');
});

test.each([
  [[], ''],
  [[250_000], '5 min 50 s after stream time'],
  [[630_000], '30 s before stream time'],
  [[249_000, 250_000], '5 min 50 s after stream time'],
  [[0, 630_000], 'between 30 s before and 10 min after stream time'],
])('with the stream times %j, a timer is "%s"', (streamTimes, text) => {
  expect(describeDistance(600_000, streamTimes)).toBe(text);
});

test('a cause of a warning stays together with its remedy', () => {
  expect(causesOf({ warning: '2 records skipped; set a unit; 1 record late' })).toEqual([
    '2 records skipped; set a unit',
    '1 record late',
  ]);
});

test('a late record with a date or another unit has its stored time, and its key can be in the key', () => {
  const late = record('{"id":"x"}', '{"t":99,"day":"2026-01-01"}');
  expect(fromLate(late, { timestamp: { json: '/t', unit: 's' } }).time).toBe(7);
  expect(fromLate(late, { timestamp: { json: '/day' } }).time).toBe(7);
  expect(fromLate(late, { group_by: { json: '/id', of: 'key' } }).key).toBe('x');
});

test('the last row of a window counts, and the largest key is first', () => {
  expect(
    valuesOf(
      row('a', 5, 10, '1'),
      row('a', 0, 5, '3'),
      row('a', 5, 10, '2'),
      row('b', 0, 5, '9007199254740993'),
    ),
  ).toEqual([
    ['b', '9007199254740993'],
    ['a', '3', '2'],
  ]);
});

test('deleted windows, merged sessions and other records are no windows', () => {
  expect(valuesOf(row('a', 0, 5, '1'), row('a', 0, 5), record('k', 'words'))).toEqual([]);
  expect(valuesOf(row('a', 0, 0, '1'), row('a', 8, 8, '1'), row('a', 0, 8, '3'))).toEqual([['a', '3']]);
});

test('a late record has the key and the time that the document names', () => {
  const late = record('k', '{"a":"x","b":1,"t":99}');
  expect(fromLate(late, {})).toMatchObject({ key: 'k', time: 7 });
  expect(fromLate(late, { group_by: { json: '/a' }, timestamp: { json: '/t' } })).toMatchObject({
    key: 'x',
    time: 99,
  });
  expect(fromLate(late, { group_by: { json: ['/a', '/b'] } }).key).toBe('["x",1]');
  const sources = [{ topic: 'one' }, { topic: 'two', group_by: { json: '/b' } }];
  const fromSecond: StoredRecord = { ...late, headers: [['original_topic', 'two']] };
  expect(fromLate(fromSecond, { sources, group_by: { json: '/a' } }).key).toBe('1');
});

test('the NULL group has one key in the sink and among late records, and the text "null" has another', () => {
  const window = '{"key":null,"window_start":0,"window_end":5}';
  expect(fromSink(record(window, '{"n":1}'), true)?.key).toBe(NULL_KEY);
  expect(fromSink(row('null', 0, 5, '1'))?.key).toBe('null');
  const late = { ...record('', '{"a":null,"b":"null"}'), key: null };
  const keys = ['/a', '/missing', '/b', ['/missing', '/b']].map(
    (json) => fromLate(late, { group_by: { json } }).key,
  );
  expect(keys).toEqual([NULL_KEY, NULL_KEY, 'null', '[null,"null"]']);
  expect(fromLate(late, {}).key).toBe(NULL_KEY);
  expect([NULL_KEY, 'a'].map(formatGroupKey)).toEqual(['NULL', 'a']);
});

test('a definition has a flag only if it differs from the default, and a grace period only if one is typed', () => {
  expect(['true', 'false'].map((text) => flagWithDefault(true).toJson(text))).toEqual([undefined, 'false']);
  expect(['true', 'false'].map((text) => flagWithDefault(false).toJson(text))).toEqual(['true', undefined]);
  expect(['', '0', '0 s'].map((text) => DURATION.toJson(text))).toEqual([undefined, '0', '0']);
});

test.each([
  [{ tumbling: { size_ms: 5 } }, 0, true],
  [{ tumbling: { size_ms: 5, grace_ms: 0 } }, 0, false],
  [{ session: { gap_ms: 5 } }, 5, true],
  [{ session: { gap_ms: 5, grace_ms: 2 } }, 7, false],
  [{ sliding: { difference_ms: 5 } }, 86_400_000, false],
])(
  'the window %j closes %d ms after its end, and waits for real time: %s',
  (window, closeAfter, waitsRealTime) => {
    expect(timingOf(window)).toMatchObject({ closeAfter, waitsRealTime });
  },
);

test('with the default grace period, a window of the sink is open if an older one of the state is', () => {
  const written = [5, 10, 15].map((end) => ({ key: 'a', start: end - 5, end, open: false }));
  const state = [{ key: 'b', start: 5, end: 10, open: true }];
  const view = { timing: timingOf({ tumbling: { size_ms: 5 } }), streamTime: 12, isPartial: true };
  expect(currentInSink(written, state, view).map(({ open }) => open)).toEqual([false, true, true]);
  expect(currentInSink(written, state, { ...view, isPartial: false })).toEqual(written.slice(0, 2));
  const timing = timingOf({ tumbling: { size_ms: 5, grace_ms: 0 } });
  expect(currentInSink(written, state, { ...view, timing }).map(({ open }) => open)).toEqual([
    false,
    false,
    true,
  ]);
});

test.each([
  ['__processor.p.state', 'sum@2', '5', true],
  ['__processor.p.state', 'sum', '', false],
  ['__processor.p.state', 'validator', '5', false],
  ['sales', 'sum', '5', false],
])(
  'a dead letter from %s and the module %s with the value "%s" is an unwritten row: %s',
  (topic, module, value, expected) => {
    const headers = [
      ['original_topic', topic],
      ['module', module],
    ];
    expect(isUnwrittenRow(readLetter({ ...record('a', value), headers }, new Map()), 'sum@1')).toBe(expected);
  },
);

test('a join has the counts of each side, and its sink is a later stage', () => {
  const side = { steps: [{ select: { columns: 'id' } }] };
  const document = {
    sources: [{ topic: '__processor.q.1.rows' }, { topic: 'b' }],
    join: {
      kind: 'left',
      left: { ...side, topic: '__processor.q.1.rows', on: 'id' },
      right: { ...side, topic: 'b', row: { kind: 'table' } },
    },
    steps: [{ select: { where: 'id > 1' } }],
    sink: { topic: '__processor.q.2.rows' },
  };
  const tasks = [
    { topic: '__processor.q.1.rows', records_in: 9, steps_out: [8] },
    { topic: 'b', records_in: 7, steps_out: [6] },
    { topic: '__processor.q.2.groups', records_in: 14, steps_out: [5] },
  ];
  const query = { stages: ['q.1', 'q.2', 'q'] };
  const processor = {
    name: 'q.2',
    document,
    text: JSON.stringify(document),
    tasks,
    query,
  } as unknown as Processor;
  expect(sidesOf(processor)).toMatchObject({
    left: [{ name: 'q.1', link: '/ui/processors/q.1', count: 9 }, { count: 8 }],
    right: [{ name: 'b', note: '1 partition, table', count: 7 }, { count: 6 }],
  });
  expect(stagesOf(processor)).toMatchObject([
    { name: 'left join', note: 'id = key' },
    { name: 'where', note: 'id > 1', count: 5 },
    { name: 'rows', note: 'to a later stage' },
  ]);
});

test('a row of SQL has its window in the key, whatever its columns are called', () => {
  const sink = record('{"key":"a","window_start":0,"window_end":10}', '{"key":"b","value":2}');
  expect(fromSink(sink, true)).toMatchObject({ key: 'a', end: 10, value: '{"key":"b","value":2}' });
});

test('the first selection is a window in the state, even if an expired window is larger', () => {
  const expired = { key: 'a', start: 0, end: 1, level: 9, open: false, row: record('a') };
  const open = { key: 'a', start: 1, end: 2, level: 1, open: true };
  expect(chooseWindow([expired, open])).toBe(open);
  expect(chooseWindow([expired])).toBe(expired);
});
