import { expect, test } from 'vitest';
import { cellText, chooseColumns } from '../../src/pages/topic/columns';
import { toCsv } from '../../src/records/export';
import { parseFilter } from '../../src/records/filter';
import { byteLength, positionOf, type StoredRecord } from '../../src/records/payload';
import { CHARACTERS_MAX, interleave, keepLast, ROWS_MAX } from '../../src/records/rows';

function record(parts: Partial<StoredRecord>): StoredRecord {
  return { partition: 0, offset: 0, timestamp: 0, timestamp_type: 'create', headers: [], ...parts };
}

const ORDER = record({
  key: 'user-7',
  value_text: '{"id":9007199254740993,"city":"Porto Moniz","zip":"9270","note":null,"what":"tea AND cake"}',
  headers: [
    ['trace', 'a'],
    ['trace', 'b'],
  ],
});

test.each([
  '',
  'porto',
  'key:er-',
  'key=user-7',
  'header:trace',
  'header:trace=b',
  '/id > 9007199254740992',
  '/id<=9007199254740993',
  '/city = Porto Moniz',
  '/city ~ moniz',
  '/zip == "9270"',
  '/zip != 9270',
  '/note = null',
  'porto AND key:7',
  '/what = "tea AND cake"',
])('the filter %j matches', (text) => {
  expect(parseFilter(text).matches(ORDER)).toBe(true);
});

test.each([
  'funchal',
  'key=user',
  'key:Porto',
  'header:trace=c',
  '/id = 9007199254740992',
  '/zip > 1',
  '/missing != 1',
  '/note = "null"',
  'porto AND key:8',
])('the filter %j does not match', (text) => {
  expect(parseFilter(text).matches(ORDER)).toBe(false);
});

test('a filter passes the config of its module as text, and rejects incomplete terms', () => {
  expect(parseFilter('module:m@2 {"n": 1.10}').module).toEqual({
    reference: 'module:m@2',
    config: '{"n": 1.10}',
  });
  expect(parseFilter('module:m {n').error).toContain('not JSON');
  expect(parseFilter('module:a AND module:b').error).toContain('only one');
  expect(parseFilter('/n >').error).toContain('no value');
});

test('records are interleaved by time, but a partition keeps its order', () => {
  const records = [
    record({ timestamp: 5 }),
    record({ offset: 1, timestamp: 1 }),
    record({ partition: 1, timestamp: 3 }),
  ];
  expect(interleave(records).map(positionOf)).toEqual(['1:0', '0:0', '0:1']);
});

test('the kept rows are limited by number and by size', () => {
  expect(keepLast(Array.from({ length: ROWS_MAX + 3 }, (_, offset) => record({ offset })))[0]?.offset).toBe(
    3,
  );
  const half = record({ value_text: 'x'.repeat(CHARACTERS_MAX / 2) });
  expect(keepLast([half, half, half]).length).toBe(2);
  expect(keepLast([half, record({ value_text: 'x'.repeat(CHARACTERS_MAX + 1) })]).length).toBe(1);
});

test('sizes count bytes', () => {
  expect([null, 'é', { base64: '/w==' }, { base64: '/wA=' }].map(byteLength)).toEqual([0, 2, 1, 2]);
});

test('CSV keeps null, empty, bytes and quotes apart', () => {
  const lines = toCsv([record({ value_text: 'a,"b"' }), record({ key: '', value_base64: '/wA=' })]).split(
    '\r\n',
  );
  expect(lines.slice(1)).toEqual(['0,0,0,,null,"a,""b""",text,"[]"', '0,0,0,"",text,"/wA=",base64,"[]"', '']);
});

test.each([
  ['=1+1', "'=1+1"],
  ['+49 30 1234', "'+49 30 1234"],
  ['-2+3', "'-2+3"],
  ['@SUM(A1)', "'@SUM(A1)"],
  ['\ta', "'\ta"],
  ['\ra', "'\ra"],
  [' =1', "' =1"],
  ["'=1", "''=1"],
  ['-5', '-5'],
  ['-1.5e3', '-1.5e3'],
  ["'a=1", "'a=1"],
])('in CSV the text %j is the cell %j, which a spreadsheet does not run', (text, cell) => {
  expect(toCsv([record({ key: text, value_text: text })])).toContain(`0,"${cell}",text,"${cell}",text,`);
});

test('Base64 that begins with a plus is no formula in CSV', () => {
  expect(toCsv([record({ value_base64: '+/A1' })])).toContain(`"'+/A1",base64`);
});

test('columns start with varied or filtered fields, and leave out a copy of the key', () => {
  const records = [1, 2, 3, 4].map((n) =>
    record({ key: `k${n}`, value_text: `{"id":"k${n}","kind":"a","n":${n}}` }),
  );
  expect(chooseColumns(records).map(({ name }) => name)).toEqual(['n', 'kind']);
  expect(chooseColumns(records, '/kind = a').map(({ name }) => name)).toEqual(['kind', 'n']);
});

test('a string in a cell cannot be taken for another value', () => {
  expect(['"a"', '"null"', '"1"', '""'].map(cellText)).toEqual(['a', '"null"', '"1"', '""']);
});
