import { execFileSync } from 'node:child_process';
import { expect, test } from 'vitest';
import { encodeBody, fillTemplate, newDraft, toCurl } from '../../src/pages/produce/draft';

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
