// Tests that both interfaces of an aggregator read and write the same.

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { script } from './levada-parts.js';
import { aggregator, log } from './levada.js';
import { answers, batch, groups } from './testing.js';

function started(options) {
  const made = aggregator({ zero: () => [], value: (all) => all, ...options });
  made.module.init('{}');
  return made.aggregator;
}

function parsed(text) {
  try {
    return JSON.parse(text ?? '');
  } catch {
    return undefined;
  }
}

const lines = (text) => text.split('\n').map((line) => (line ? JSON.parse(line) : undefined));
const accumulators = (all) => JSON.stringify(all.flatMap((group) => group.accumulators ?? []));

// Returns the answers of `fold`, which must be those of `foldJson`.
function fold(module, all, values, eachRecord = false) {
  const layouts = [groups(all), batch(values), eachRecord];
  const json = JSON.stringify(values.map(parsed));
  const byBytes = answers(module.fold(...layouts));
  assert.deepEqual(lines(module.foldJson(...layouts, accumulators(all), json)), byBytes);
  return byBytes;
}

test('texts of every length keep a character beyond ASCII at every place', () => {
  const module = started({ add: (before, { value }, { key }) => [before, value, key] });
  for (const length of [...Array(40).keys(), 70, 9000]) {
    const places = length > 40 ? [0, length] : [...Array(length + 1).keys()];
    const texts = places.flatMap((at) => ['ä', '😀', '\n'].map((char) => 'x'.repeat(at) + char + 'x'.repeat(length - at)));
    const all = texts.map((text, place) => ({ key: text, accumulators: [text], places: [place] }));
    assert.deepEqual(fold(module, all, texts.map((text) => JSON.stringify(text))), texts.map((text) => [text, text, text]));
  }
});

test('a value that is null differs from one that is missing or not JSON', () => {
  const module = started({ add: (all, { value, valueBytes, offset }) => [...all, [typeof value, valueBytes?.length ?? -1, offset]] });
  const values = ['null', null, '1,2', '', '0', '{}'];
  const expected = [['object', 4], ['undefined', -1], ['undefined', 3], ['undefined', 0], ['number', 1], ['object', 2]];
  assert.deepEqual(fold(module, [{ key: 'a', places: [...values.keys()] }], values), [expected.map((row, offset) => [...row, offset])]);
});

test('a step may change its accumulator and its value', () => {
  const module = started({
    add(all, { value }) {
      all.push(++value.n);
      return all;
    },
  });
  const all = [{ key: 'a', places: [0, 1] }, { key: 'a', accumulators: [[7]], places: [0] }];
  assert.deepEqual(fold(module, all, ['{"n":0}', '{"n":10}'], true), [[1], [1, 11], [7, 1]]);
});

test('a value gets its group, and may be null or absent', () => {
  const module = started({ value: (sum, { key, window }) => (window ? [key, window] : [undefined, null, -0, 0.5][sum]) });
  const window = { startMs: -5, endMs: 2 ** 41 };
  const all = [{ key: 'ключ', window, accumulators: [0] }, ...[1, 2, 3, 0].map((sum) => ({ key: 'b', accumulators: [sum] }))];
  const expected = [['ключ', window], null, 0, 0.5, undefined];
  assert.deepEqual(answers(module.result(groups(all))), expected);
  assert.deepEqual(lines(module.resultJson(groups(all), accumulators(all))), expected);
});

test('accumulators are merged in order, and records are removed', () => {
  const module = started({ merge: (all, later) => all + later, remove: (all, { value }) => all.replace(value, '') });
  const parts = [{ key: 'a', accumulators: ['ä', 'b', 'c'] }, { key: 'b', accumulators: ['d', 'e'] }];
  assert.deepEqual(answers(module.merge(groups(parts))), ['äbc', 'de']);
  assert.deepEqual(answers(module.subtract(groups([{ key: 'a', accumulators: ['abc'], places: [0] }]), batch(['"b"']))), ['ac']);
});

test('a copy of a record has the declared parts, and a copy of a group its key and window', () => {
  const copied = (from, names) => names.map((name) => ({ ...from })[name]);
  const module = started({
    fields: ['value', 'place'],
    add: (_, record, group) => [...copied(record, ['partition', 'offset']), ...copied(group, ['key'])],
    value: (_, group) => copied(group, ['key', 'window']),
  });
  assert.deepEqual(fold(module, [{ key: 'a', places: [1] }], ['1', '2']), [[0, 1, 'a']]);
  assert.deepEqual(answers(module.result(groups([{ key: 'a', accumulators: [0] }]))), [['a', null]]);
});

test('an accumulator that would come back changed fails its record, also if a later one would hide that', () => {
  class Totals { sum = 1; }
  const lists = [[undefined], new Array(1), Object.assign([1], { sum: 1 })];
  for (const bad of [undefined, NaN, { min: Infinity }, ...lists, new Date(0), new Totals(), new Map(), { f() {} }]) {
    const module = started({ add: (_, { value }) => (value === 1 ? bad : 0), merge: (_, later) => (later === 1 ? bad : 0) });
    const all = [{ key: 'a', places: [0, 1] }];
    assert.throws(() => fold(module, all, ['1', '2']), { val: /^add returned .* as accumulator/ }, String(bad));
    assert.throws(() => module.merge(groups([{ key: 'a', accumulators: [0, 1, 2] }])), { val: /^merge returned / }, String(bad));
  }
  const empty = started({ value: () => ({ mean: 0 / 0 }) });
  assert.throws(() => empty.result(groups([{ key: 'a', accumulators: [0] }])), { val: /result\.mean/ });
});

test('a step may change an accumulator of numbers that the step before has taken from a constant', () => {
  for (const start of [{ 0: 1 }, [1]]) {
    const add = (totals, { value }) => (value ? Object.assign(totals, { 0: totals[0] + value }) : start);
    assert.equal(fold(started({ add }), [{ key: 'a', places: [0, 1, 1, 0, 1] }], ['0', '5'])[0][0], 6);
  }
});

test('groups do not share what zero returns, which need not be JSON', () => {
  const zero = { min: Infinity, all: [] };
  const add = (totals, { value }) => Object.assign(totals, { min: Math.min(totals.min, value), count: totals.all.push(value) });
  const all = [{ key: 'a', places: [0] }, { key: 'b', places: [1] }];
  assert.deepEqual(fold(started({ zero: () => zero, add }), all, ['1', '2']), [1, 2].map((min) => ({ min, all: [min], count: 1 })));
});

const numbered = (values) => [{ key: 'a', places: [...values.keys()] }];

class Tally {
  /** @param {number[]} seen */
  constructor(seen = []) {
    this.seen = new Set(seen);
  }
}

const SAVED_TALLY = {
  zero: () => new Tally(),
  add: (tally, { value }) => (tally.seen.add(value), tally),
  value: ({ seen }) => seen.size,
  merge: (tally, later) => new Tally([...tally.seen, ...later.seen]),
  load: (seen) => new Tally(seen),
  save: ({ seen }) => [...seen],
};

test('with load and save, all functions get the object, and the broker gets its JSON', (context) => {
  const { mock } = context.mock.method(console, 'warn');
  const module = started(SAVED_TALLY);
  const all = [{ key: 'a', accumulators: [[7]], places: [0, 1] }, { key: 'b', places: [1] }, { key: 'c' }];
  assert.deepEqual(fold(module, all, ['1', '2']), [[7, 1, 2], [2], []]);
  assert.deepEqual(fold(module, all, ['1', '2'], true), [[7, 1], [7, 1, 2], [2]]);
  assert.deepEqual(answers(module.result(groups([{ key: 'a', accumulators: [[7, 1]] }]))), [2]);
  assert.deepEqual(answers(module.merge(groups([{ key: 'a', accumulators: [[1], [1, 2], [3]] }]))), [[1, 2, 3]]);
  assert.equal(mock.callCount(), 0);
  const nan = started({ ...SAVED_TALLY, add: (tally) => (tally.seen.add(NaN), tally) });
  assert.throws(() => fold(nan, numbered(['1']), ['1']), { val: /save returned NaN as accumulator\[0\]/ });
});

test('load and save run once for a group and a call, after an instance has checked them', (context) => {
  const [load, save] = [SAVED_TALLY.load, SAVED_TALLY.save].map((own) => context.mock.fn(own));
  const module = started({ ...SAVED_TALLY, load, save });
  const values = Array(500).fill('1');
  const layouts = [groups([{ key: 'a', accumulators: [[]], places: [...values.keys()] }]), batch(values), false];
  for (let call = 0; call < 5; call++) {
    [load, save].forEach(({ mock }) => mock.resetCalls());
    module.fold(...layouts);
  }
  assert.deepEqual([load.mock.callCount(), save.mock.callCount()], [1, 1]);
});

test('a save that loses a part of the accumulator warns', (context) => {
  const { mock } = context.mock.method(console, 'warn', () => {});
  const module = started({ ...SAVED_TALLY, save: ({ seen }) => [...seen].slice(0, 2) });
  module.fold(groups(numbered(['1', '2', '3'])), batch(['1', '2', '3']), false);
  assert.match(mock.calls[0].arguments[0], /load\(save\(x\)\) does not behave like x/);
});

test('a save that loses data only from a large accumulator warns, and later checks are rare', (context) => {
  const { mock } = context.mock.method(console, 'warn', () => {});
  const save = ({ seen }) => [...seen].slice(0, 100);
  // The SDK writes each message once, and tells them apart by the line of the function.
  Object.assign(save, { fileName: 'large.js', lineNumber: 1, columnNumber: 1 });
  const lossy = started({ ...SAVED_TALLY, save });
  let accumulators = [];
  for (let value = 0; value < 150; value++) {
    const all = [{ key: 'large', accumulators, places: [0] }, { key: `small ${value}`, places: [0] }];
    accumulators = answers(lossy.fold(groups(all), batch([String(value)]), false)).slice(0, 1);
    if (value < 100) assert.equal(mock.callCount(), 0);
  }
  assert.match(mock.calls[0].arguments[0], /does not behave like x/);

  const value = context.mock.fn(SAVED_TALLY.value);
  started({ ...SAVED_TALLY, value }).fold(groups(Array(5000).fill({ key: 'a', places: [0] })), batch(['1']), false);
  assert.ok(value.mock.callCount() < 80, `${value.mock.callCount()} calls`);
});

test('the records after an exception are added to an accumulator without the failed record', (context) => {
  script.exceptions = [];
  context.after(() => (script.exceptions = undefined));
  const { mock } = context.mock.method(console, 'info', () => {});
  const checked = (sum) => (sum > 10 ? assert.fail('too much') : sum);
  const add = (total, { value }) => (log('info', value), checked((total.sum += value)), total);
  for (const options of [
    { zero: () => 0, add: (sum, { value }) => (log('info', value), checked(sum + value)) },
    { zero: () => ({ sum: 0 }), add },
    { zero: () => ({ sum: 0 }), add, load: (sum) => ({ sum }), save: ({ sum }) => sum },
  ]) {
    for (const eachRecord of [false, true]) {
      const values = ['11', '4', '9', '9', '5', '2', '1'];
      mock.resetCalls();
      started(options).foldJson(groups(numbered(values)), batch(values), eachRecord, '[]', `[${values}]`);
      assert.deepEqual(script.exceptions.splice(0).map(([index]) => index), [0, 2, 3, 5]);
      assert.equal(mock.callCount(), values.length);
    }
  }
});

test('a copy of a record has all its parts, and nothing else', () => {
  const module = started({ add: (all, record) => [...all, { ...record }, record] });
  const copy = (value, offset) => ({ key: null, value, headers: [], timestamp: 1_700_000_000_000, topic: 'test', partition: 0, offset });
  assert.deepEqual(fold(module, numbered(['0', '3']), ['0', '3']), [[copy(0, 0), copy(0, 0), copy(3, 1), copy(3, 1)]]);
  assert.deepEqual(fold(started({ fields: ['value'], add: (_, record) => ({ ...record }) }), numbered(['0']), ['0']), [{ value: 0 }]);
});

test('a named member fails an array of any length, and an object keeps its lack of a prototype', () => {
  const hours = started({ zero: () => Array(24).fill(1), add: (all, { value }) => (all[value.hour]++, all) });
  for (const values of [['{}'], ['{}', '{"hour":1}']]) assert.throws(() => fold(hours, numbered(values), values), { val: /named members/ });
  const match = started({ add: (_, { value }) => /(.)(.)(.)(.)(.)(.)(.)(.)/.exec(value) });
  assert.equal(fold(match, numbered(['']), ['"abcdefgh"'])[0].length, 9);
  const words = started({ zero: () => Object.create(null), add: (all, { value }) => ((all[value] = (all[value] ?? 0) + 1), all) });
  const values = ['"a"', '"constructor"', '"constructor"'];
  assert.deepEqual(fold(words, numbered(values), values), [{ a: 1, constructor: 2 }]);
});

test('an object without a prototype has hasOwnProperty only in a module that calls it', () => {
  const values = ['"constructor"', '"constructor"', '"__proto__"', '"toString"'];
  const zero = () => Object.create(null);
  // eslint-disable-next-line no-prototype-builtins -- The test is about this call.
  const asking = started({ zero, add: (all, { value }) => (all.hasOwnProperty(value), (all[value] = (all[value] ?? 0) + 1), all) });
  assert.equal(JSON.stringify(fold(asking, numbered(values), values)), '[{"constructor":2,"__proto__":1,"toString":1}]');
  // eslint-disable-next-line no-prototype-builtins -- The test is about this call.
  const nested = started({ zero: () => ({ own: zero() }), add: ({ own }) => ({ own, gone: undefined, has: own.hasOwnProperty('a') }) });
  assert.equal(fold(nested, numbered(values), values)[0].has, false);
  const counting = started({ zero, add: (all, { value }) => ((all[value] = (all[value] ?? 0) + 1), all) });
  assert.deepEqual(fold(counting, numbered(['']), ['"hasOwnProperty"']), [{ hasOwnProperty: 1 }]);
});
