// Compares the globals of a module with those of Node.js.

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { compareTexts, globals } from './globals.js';

test('texts are encoded as in Node.js', () => {
  for (const text of ['', 'aä€😀', 'half \ud83d', '\ufeffa']) {
    assert.deepEqual(new globals.TextEncoder().encode(text), new TextEncoder().encode(text));
    for (let size = 0; size < 12; size++) {
      const [own, real] = [new Uint8Array(size), new Uint8Array(size)];
      assert.deepEqual([new globals.TextEncoder().encodeInto(text, own), own], [{ ...new TextEncoder().encodeInto(text, real) }, real]);
    }
  }
});

test('valid and invalid bytes are decoded as in Node.js', () => {
  const some = [0x25, 0x80, 0x90, 0xa0, 0xbb, 0xbf, 0xc1, 0xc3, 0xe0, 0xed, 0xef, 0xf0, 0xf1, 0xf4];
  for (const bytes of some.flatMap((a) => some.flatMap((b) => some.map((c) => Uint8Array.of(0, a, b, c, 0x80).subarray(1))))) {
    assert.equal(new globals.TextDecoder().decode(bytes), new TextDecoder().decode(bytes), String(bytes));
  }
  assert.throws(() => new globals.TextDecoder('UTF8', { fatal: true }).decode(Uint8Array.of(0xff).buffer), TypeError);
  assert.throws(() => new globals.TextDecoder('utf-16').decode(Uint8Array.of(0, 0)), /only whole texts in UTF-8/);
});

test('a clone is equal, and shares nothing', () => {
  const value = { list: [1n, null], date: new Date(5), pattern: /a/g, map: new Map([[{}, new Set([[]])]]), bytes: Uint8Array.of(1, 2) };
  Object.assign(value, { own: value, odd: JSON.parse('{"__proto__":{"a":1}}') });
  const copy = globals.structuredClone(value);
  assert.deepEqual(copy, value);
  assert.ok(copy.own === copy && copy.bytes.buffer !== value.bytes.buffer);
  for (const name of Object.keys(value)) assert.notEqual(copy[name], value[name], name);
  assert.throws(() => globals.structuredClone({ run() {} }), /cannot copy a function/);
});

test('random ids and bytes follow from Math.random', ({ mock }) => {
  let next = 0;
  mock.method(Math, 'random', () => next);
  assert.equal(globals.crypto.randomUUID(), '00000000-0000-4000-8000-000000000000');
  next = 1 - 2 ** -53;
  assert.equal(globals.crypto.randomUUID(), 'ffffffff-ffff-4fff-bfff-ffffffffffff');
  const words = new Uint16Array(3);
  globals.crypto.getRandomValues(words.subarray(1, 2));
  assert.deepEqual([...words], [0, 0xffff, 0]);
});

test('texts in Latin letters sort as in Node.js', () => {
  const { compare } = new Intl.Collator('en');
  const ascii = Array.from({ length: 95 }, (_, code) => String.fromCharCode(32 + code));
  const characters = [...ascii, ...'\t\náàâäãåÄçčéÉèěęñöőøØłđšßæœüÜżž'];
  const words = ['', 'Zoe', 'ana', 'Ana', 'cote', 'côte', 'coté', 'Côté', 'ss', 'st', 'ae', 'af', 'a b', 'ab', 'a10', 'a9'];
  const texts = [...characters, ...words, 'e\u0301', '2026-01-31T10:00Z'];
  for (const one of texts) {
    for (const other of texts) assert.equal(compareTexts(one, other), compare(one, other), `${one} and ${other}`);
  }
});
