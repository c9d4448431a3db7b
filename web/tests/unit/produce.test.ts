import { execFileSync } from 'node:child_process';
import { expect, test } from 'vitest';
import { encodeBody, fillTemplate, newDraft, toCurl } from '../../src/pages/produce/draft';
import { looksLikeRecord, readLines, removePosition, wrapValue } from '../../src/pages/produce/ndjson';

test('a body has numbered records with unchanged digits', () => {
  const draft = newDraft();
  draft.value.text = '[{{n}},1.10]';
  expect(encodeBody(draft, 7, 2)).toBe('{"records":[{"value":[7,1.10]},{"value":[8,1.10]}]}');
});

test('only known placeholders are replaced', () => {
  expect(fillTemplate('{{int -3 -3}} {{pick a b}} {{now}} {{uuid}} {{other}}', 1)).toMatch(
    /^-3 [ab] \d{13} [\da-f-]{36} \{\{other\}\}$/,
  );
});

test('a shell passes the body of the curl command unchanged', () => {
  const body = `{"a":"it's $HOME \\n \`id\`"}`;
  const script = `curl() { printf %s "$5"; }; ${toCurl('http://127.0.0.1', 't', body)}`;
  expect(execFileSync('sh', ['-c', script], { encoding: 'utf8' })).toBe(body);
});

test.each([1, 2, 5, 100])('lines keep their numbers and characters in batches of %i bytes', async (size) => {
  const all = [];
  for await (const { lines } of readLines(new Blob(['"água"\r\n\n2']), size)) all.push(...lines);
  expect(all).toEqual([
    { number: 1, text: '"água"' },
    { number: 3, text: '2' },
  ]);
});

test('a line is a value or a record', () => {
  expect(['{"key":"a","value":1}', '{"sensor":"a","value":1}', '1'].map(looksLikeRecord)).toEqual([
    true,
    false,
    false,
  ]);
  expect(wrapValue('{"id":9007199254740993}', '/id')).toBe(
    '{"key":"9007199254740993","value":{"id":9007199254740993}}',
  );
  expect(removePosition('{"partition":2,"offset":1,"value":1.10}')).toBe('{"value":1.10}');
  expect(removePosition('{"partition":2,"value":1}')).toBe('{"partition":2,"value":1}');
});
