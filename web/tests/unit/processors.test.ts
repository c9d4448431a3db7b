import { expect, test } from 'vitest';
import { DURATION, inObject, ONE_OR_LIST, VALUE } from '../../src/pages/processors/editor/codecs';
import { fromLate, fromSink, rowsOf } from '../../src/pages/processors/windows/rows';
import { setAt } from '../../src/records/edit';
import type { StoredRecord } from '../../src/records/payload';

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
])('a change of %s at %s leaves the rest as it is', (text, pointer, value, expected) => {
  expect(setAt(text, pointer, value)).toBe(expected);
});

test.each([
  ['90 s', '90000', DURATION],
  ['2 d', '172800000', DURATION],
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
});
