import { expect, test } from 'vitest';
import { compareNumbers, indentJson, readFields, textAt } from '../../src/records/json';
import { parseKeepingValues } from '../../src/records/response';

test('fields keep their digits, their order and repeated names', () => {
  expect(readFields('{"b": 9007199254740993, "9":1.10,"b":1e400, "q\\"":{"x":["},\\\\"]}}')).toEqual([
    { name: 'b', text: '9007199254740993' },
    { name: '9', text: '1.10' },
    { name: 'b', text: '1e400' },
    { name: 'q"', text: '{"x":["},\\\\"]}' },
  ]);
});

test.each(['', 'text', '"{}"', '{}', '[]', '{"cut":"of'])('%j has no fields', (text) => {
  expect(readFields(text)).toEqual([]);
});

test('a pointer finds elements and escaped names', () => {
  expect(textAt('{"a/b":[1,{"~":2.0}]}', '/a~1b/1/~0')).toBe('2.0');
  expect(textAt('{"a":1}', '/b/c')).toBeUndefined();
});

test('indenting adds only white space, and little of it to deep values', () => {
  expect(indentJson('{"a":[1.0,{}]}')).toBe('{\n  "a": [\n    1.0,\n    {}\n  ]\n}');
  const deep = '['.repeat(50_000) + ']'.repeat(50_000);
  expect(indentJson(deep).replace(/\s/g, '')).toBe(deep);
  expect(indentJson(deep).length).toBeLessThan(deep.length + 1000);
});

test('numbers of any size are compared exactly', () => {
  const ascending = [
    ['-1e400'],
    ['-10'],
    ['-9.5'],
    ['0', '-0.0', '0e9'],
    ['0.05', '5E-2'],
    ['1.1', '1.10'],
    ['9007199254740992'],
    ['9007199254740993'],
    ['1e400'],
  ];
  const numbers = ascending.flatMap((texts, rank) => texts.map((text) => ({ text, rank })));
  for (const a of numbers) {
    for (const b of numbers)
      expect(Math.sign(compareNumbers(a.text, b.text)), `${a.text} and ${b.text}`).toBe(
        Math.sign(a.rank - b.rank),
      );
  }
});

test('the values of a response stay text, and tombstones stay null', () => {
  expect(
    parseKeepingValues('[{"key":"value","value":{"value":1.10}},{"value":null},{"value":1e400,"n":1}]'),
  ).toEqual([{ key: 'value', value_text: '{"value":1.10}' }, { value: null }, { value_text: '1e400', n: 1 }]);
});
