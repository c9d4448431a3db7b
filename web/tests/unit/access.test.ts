import { execFileSync } from 'node:child_process';
import { expect, test } from 'vitest';
import { parseLoginFragment } from '../../src/access/fragment';
import { allows, grantsOf, rulesOf, wordsOf, type Grant, type Rule } from '../../src/access/grants';
import { parseLimit, writeLimit } from '../../src/access/quotas';
import { matches, type Entry } from '../../src/pages/audit/entries';
import { PRESETS } from '../../src/pages/grants/presets';
import { DAY_MS, expiryOf, parseGroups, usageOf } from '../../src/pages/tokens/tokens';

const READ: Grant = { to: 'a', resource: 'topic', pattern: 'prefix', name: 'shop.', operations: ['read'] };

test('a grant allows its operations and describe, on its names and kind alone', () => {
  expect(allows([READ], 'read', 'topic', 'shop.orders')).toBe(true);
  expect(allows([READ], 'describe', 'topic', 'shop.')).toBe(true);
  expect(allows([READ], 'write', 'topic', 'shop.orders')).toBe(false);
  expect(allows([READ], 'read', 'topic', 'shop')).toBe(false);
  expect(allows([READ], 'read', 'group', 'shop.orders')).toBe(false);
  expect(allows([{ ...READ, pattern: 'literal' }], 'read', 'topic', 'shop.orders')).toBe(false);
  expect(allows([{ ...READ, operations: ['create'] }], 'describe', 'topic', 'shop.orders')).toBe(false);
});

test('only grants that differ in nothing but their kind become one rule', () => {
  const grants: Grant[] = [
    READ,
    { ...READ, resource: 'group' },
    { ...READ, resource: 'module', operations: ['read', 'alter'] },
    { ...READ, pattern: 'literal' },
    { ...READ, name: 'bank.' },
    { ...READ, to: 'b' },
  ];
  const rules = rulesOf(grants);
  expect(rules.map(({ resources }) => resources.join())).toEqual([
    'topic,group',
    'module',
    'topic',
    'topic',
    'topic',
  ]);
  expect(rules.flatMap(grantsOf)).toEqual(grants);
});

test.each<[Partial<Rule>, string]>([
  [{ operations: ['write', 'read'] }, 'read and write to topics that begin with'],
  [{ pattern: 'literal' }, 'read the topic'],
  [{ ...PRESETS.consume, name: '' }, 'read all topics, consumer groups and modules'],
  [{ resources: ['cluster'], name: '', operations: ['alter'] }, 'alter the cluster'],
  [
    { ...PRESETS.admin, name: '' },
    'do everything with the cluster and all topics, consumer groups, transactional ids, modules and processors',
  ],
])('a rule reads as a sentence: %j', (changes, sentence) => {
  const { verbs, objects } = wordsOf({ ...READ, resources: ['topic'], ...changes });
  expect(`${verbs} ${objects}`).toBe(sentence);
});

test('a limit is read with its unit, and its text gives the same number again', () => {
  expect(['1.5 MiB', '2kib', ' 7 ', ''].map((text) => parseLimit(text, true))).toEqual([
    1_572_864,
    2048,
    7,
    null,
  ]);
  for (const text of ['1 MB', '-1', '1.5', '1e3', 'MiB', '99999 TiB'])
    expect(parseLimit(text, true), text).toBeUndefined();
  expect(parseLimit('1 KiB', false)).toBeUndefined();
  expect([3 * 2 ** 20, 2 ** 20 + 1, null].map((limit) => writeLimit(limit, true))).toEqual([
    '3 MiB',
    '1048577 B',
    '',
  ]);
  for (const limit of [0, 1, 1536, 2 ** 50, Number.MAX_SAFE_INTEGER])
    expect(parseLimit(writeLimit(limit, true), true)).toBe(limit);
});

test('the fragment has a code, or an error of limited length', () => {
  expect(parseLoginFragment('#login=abc')).toEqual({ code: 'abc' });
  expect(parseLoginFragment('#login-error=no%20%3Cb%3E%')).toEqual({ error: 'no <b>%' });
  expect(parseLoginFragment(`#login-error=${'x'.repeat(9999)}`)?.error).toHaveLength(300);
  expect(parseLoginFragment('#main')).toBeUndefined();
});

test('a token waits for attention in its last two weeks', () => {
  expect(expiryOf(365 * DAY_MS, 5000)).toEqual({ kind: 'running', text: 'expires in 365 d' });
  expect(expiryOf(13 * DAY_MS, 0)).toEqual({ kind: 'waiting', text: 'expires in 13 d' });
  expect(expiryOf(7, 7).text).toBe('has expired');
  expect(expiryOf(null, 0).text).toBe('never expires');
});

test('groups are separated by commas, and keep their spaces', () => {
  expect(parseGroups(' a, Data Team ,,')).toEqual(['a', 'Data Team']);
});

test('the lines for a token give curl its header, and Kafka its id', () => {
  const usage = usageOf({ id: '12', token: 'lvd_12_x' }, 'https://a.example', true);
  const script = `curl() { printf '%s|' "$@"; }; ${usage.curl}`;
  expect(execFileSync('sh', ['-c', script], { encoding: 'utf8' })).toBe(
    '-H|Authorization: Bearer lvd_12_x|https://a.example/v1/whoami|',
  );
  expect(usage['Kafka: Java']).toMatch(/=SASL_SSL\n[^]* username="12" password="lvd_12_x";$/);
});

test('an entry must match the principal, the outcome and each word', () => {
  const entry: Entry = {
    time: 0,
    principal: 'ana',
    credential: null,
    address: '10.0.0.7',
    action: 'delete topic',
    resource: 'Orders',
    outcome: 'denied',
    request_id: null,
    count: 1,
  };
  expect(matches(entry, { principal: 'ana', outcome: 'denied', search: 'orders  DELETE 10.0.' })).toBe(true);
  for (const filter of [
    { principal: 'an' },
    { outcome: 'done' },
    { search: 'orders create' },
    { search: 'null' },
  ])
    expect(matches(entry, filter), JSON.stringify(filter)).toBe(false);
});
