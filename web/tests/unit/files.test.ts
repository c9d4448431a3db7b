import { gzipSync } from 'node:zlib';
import { expect, test } from 'vitest';
import {
  canCut,
  guessFormat,
  readParts,
  shiftLines,
  withoutLines,
  type Format,
} from '../../src/pages/produce/parts';
import { readText } from '../../src/records/file';

const TEXT = '{"a":"água 🌊"}\r\n';

async function cut(text: string, format: Format) {
  const parts = [];
  for await (const part of readParts(new Blob([text]), format, undefined, 0))
    parts.push([part.firstLine, part.text]);
  return parts;
}

test.each([
  ['UTF-8', Buffer.from(TEXT)],
  ['UTF-8 with a mark', Buffer.from(`\uFEFF${TEXT}`)],
  ['UTF-16 with a mark', Buffer.from(`\uFEFF${TEXT}`, 'utf16le')],
  ['big-endian UTF-16', Buffer.from(`\uFEFF${TEXT}`, 'utf16le').swap16()],
  ['packed UTF-16', gzipSync(Buffer.from(`\uFEFF${TEXT}`, 'utf16le'))],
])('a file in %s has its text', async (_, bytes) => {
  expect(await readText(new Blob([new Uint8Array(bytes)]))).toBe(TEXT);
});

test('UTF-16 without a mark is an error, unless the encoding is named', async () => {
  const file = new Blob([new Uint8Array(Buffer.from(TEXT, 'utf16le'))]);
  await expect(readText(file)).rejects.toThrow('like UTF-16 without a byte order mark');
  expect(await readText(file, 'utf-16le')).toBe(TEXT);
});

test('bytes that the encoding does not have are an error, and are not replaced', async () => {
  const file = new Blob([new Uint8Array([0x61, 0xe1])]);
  await expect(readText(file)).rejects.toThrow('cannot be read as UTF-8');
  expect(await readText(file, 'windows-1252')).toBe('aá');
});

test.each([
  ['a.json', '[\n {"a":1}\n]', 'array', false],
  ['a.json', '[{"a":1}]\n', 'array', false],
  ['a.json', '[1,2]\n[3,4]\n', 'json', true],
  ['a.json', '{\n "a":1\n}', 'json', true],
  ['a.ndjson', '{"sensor":"a","value":1}', 'json', true],
  ['a.ndjson', '{"offset":1,"key":"a","value":1}', 'records', true],
  ['a.ndjson.zst', '', 'json', false],
  ['A.CSV.gz', 'a,b\n1,2', 'csv', false],
  ['a.log', '[info] started\n', 'text', true],
  ['a.txt', '[\n{"a":1}\n]', 'array', false],
] as const)('%s that begins with %j has the format %s', (name, start, format, hasParts) => {
  expect(guessFormat(name, start)).toBe(format);
  expect(canCut(format, start)).toBe(hasParts);
});

test('JSON is cut only between its values, and text at each line', async () => {
  const indented = '{\n"a"\n:\n[\n{"b":1},\n{"b":2}\n,\n\n{"b":3}\n]\n}\n';
  expect(await cut(`1\r\n\n${indented}"a,"\n2`, 'json')).toEqual([
    [1, '1\r\n\n'],
    [3, indented],
    [14, '"a,"\n'],
    [15, '2'],
  ]);
  expect(await cut('a,\nb', 'text')).toEqual([
    [1, 'a,\n'],
    [2, 'b'],
  ]);
});

test('an invalid line is left out, but never a line of an indented value', () => {
  expect(withoutLines('1\n{"a\n3\n', new Set([2]))).toBe('1\n\n3\n');
  expect(withoutLines('[\n{"a":NaN},\n{"a":2}\n]', new Set([2]))).toBeUndefined();
});

test('a message about a part names the lines of the file', () => {
  expect(shiftLines('line 2: bad 7; lines 1 to 3 are skipped', 101)).toBe(
    'line 102: bad 7; lines 101 to 103 are skipped',
  );
});
