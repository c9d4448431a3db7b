// Tests stateful modules.

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { aggregator, filter, stateful } from './levada.js';
import { handle, migrate } from './testing.js';

function started(options) {
  const made = stateful({ handle: () => {}, ...options });
  made.module.init('{"step":5}');
  return made.stateful;
}

const resultOf = (result) => handle(started({ handle: () => result }), [{ key: 'a', time: 1, record: {} }])[0];
const failure = (pattern) => ({ tag, val }) => tag === 'failed' && pattern.test(val);

test('a handler gets each event, the config and the call', () => {
  const events = [{ key: 'ä', time: 1, state: 0, timer: 9, source: 's', record: { value: [1] } }, { key: 'b', time: 2 }];
  const module = started({ handle: (event, { step }, call) => ({ state: [event, step, call.timeMs, String(call.seed)] }) });
  const results = handle(module, events, { timeMs: 7, seed: 2n ** 63n });
  assert.deepEqual(results, events.map((event) => ({ state: [event, 5, 7, '9223372036854775808'] })));
});

test('a record from the state can be emitted later, without its place', () => {
  const module = started({ handle: ({ state, record }) => (record?.value === 1 ? { state: [record] } : { emit: state }) });
  const parts = { key: 'k', value: 1, headers: [['a', 'b']], timestamp: 5 };
  const record = { ...parts, topic: 't', partition: 0, offset: 7 };
  const [{ state }] = handle(module, [{ key: 'a', time: 1, record }]);
  const flushes = [{ key: 'a', time: 2, state }, { key: 'a', time: 2, state, record: { ...record, value: 2, offset: 8 } }];
  assert.deepEqual(handle(module, flushes), [{ emit: [parts] }, { emit: [parts] }]);
  assert.throws(() => resultOf({ emit: [{ value: 1, topic: 't', partition: 0 }] }), failure(/ as emit\[0\]\.topic: a record has/));
});

test('a stored tombstone is emitted as a tombstone', () => {
  const place = { topic: 't', partition: 0, offset: 7 };
  const next = { ...place, offset: 8, value: 3 };
  const emitted = (options, state, record) => handle(started(options), [{ key: 'a', time: 2, state, record }])[0].emit;
  const flush = { handle: ({ state, record }) => ({ state: record, emit: [state, { ...state, to: 'other' }, { ...state, text: 'a' }] }) };
  const expected = [{ key: 'k', tombstone: true }, { key: 'k', tombstone: true, to: 'other' }, { key: 'k', text: 'a' }];
  for (const record of [next, undefined]) assert.deepEqual(emitted(flush, { ...place, key: 'k' }, record), expected);
  const withoutValue = { handle: ({ record }) => ({ emit: [Object.fromEntries(Object.entries(record).slice(0, 3))] }) };
  assert.deepEqual(emitted(withoutValue, undefined, next), [{}], 'a copy of the input keeps its value');
  assert.deepEqual(emitted({ fields: ['place'], handle: ({ state }) => ({ emit: [state] }) }, place, { ...place, offset: 8 }), [{}]);
});

test('a tombstone that the state cannot tell from a record without parts warns', (context) => {
  const { mock } = context.mock.method(console, 'warn', () => {});
  const placed = { key: 'k', topic: 't', partition: 0, offset: 7 };
  const cases = [
    [{ handle: ({ record }) => ({ state: [record] }) }, placed, false],
    [{ handle: ({ record: { value } }) => ({ state: { value, tombstone: value === undefined } }) }, {}, false],
    [{ handle: ({ record: { value } }) => ({ state: { value, count: 1 } }) }, {}, false],
    [{ fields: ['value'], handle: ({ record }) => ({ state: [record] }) }, { value: 1 }, false],
    [{ fields: ['value'], handle: ({ record }) => ({ state: [record] }) }, {}, true],
    [{ handle: ({ record: { key, value } }) => ({ state: { buffer: [{ key, value }] } }) }, { key: 'k' }, true],
  ];
  for (const [index, [options, record, warns]] of cases.entries()) {
    // The SDK writes each message once, and tells them apart by the line of the function.
    Object.assign(options.handle, { fileName: 'case.js', lineNumber: index, columnNumber: 1 });
    const module = started(options);
    mock.resetCalls();
    handle(module, [{ key: 'a', time: 1, record }]);
    assert.equal(mock.calls.some((call) => /the state has a tombstone/.test(call.arguments[0])), warns, String(options.handle));
  }
});

test('undefined keeps, and null removes', () => {
  for (const nothing of [undefined, null, {}, { state: undefined, timer: undefined }]) assert.deepEqual(resultOf(nothing), {});
  for (const result of [{ state: null, timer: null }, { state: false, timer: 0 }, { emit: [{}, { to: 'other', tombstone: true }] }]) {
    assert.deepEqual(resultOf(result), result);
  }
  assert.deepEqual(resultOf(Object.assign(Object.create(null), { state: 1 })), { state: 1 });
});

test('a timer becomes whole milliseconds, and never earlier', () => {
  for (const [timer, expected] of [[new Date(1500), 1500], [1000.1, 1001], [12n, 12]]) {
    assert.deepEqual(resultOf(Object.freeze({ state: 1, timer })), { state: 1, timer: expected });
  }
});

test('what JSON would silently change is an error', () => {
  for (const timer of [NaN, Infinity, new Date('never'), '1000', true, {}, 2 ** 53]) {
    assert.throws(() => resultOf({ timer }), failure(/ as timer: expected a valid Date/), String(timer));
  }
  for (const state of [NaN, -Infinity]) {
    assert.throws(() => resultOf({ state }), failure(/ as state: JSON has only finite numbers/), String(state));
  }
  for (const result of [Promise.resolve({}), [{ value: 1 }], 'drop', false, { count: 1 }]) {
    assert.throws(() => resultOf(result), failure(/^handle returned .*: expected { state, timer, emit }/), String(result));
  }
});

test('what JSON would write as {} is an error at any depth of a state or an output', () => {
  for (const value of [new Set([1]), new Map(), new WeakSet(), Promise.resolve(), /a/, new (class extends Map {})()]) {
    for (const result of [{ state: value }, { state: { seen: [value] } }, { emit: [{ value: { value } }] }]) {
      assert.throws(() => resultOf(result), failure(/an instance of \w+ as .*: JSON would lose its content/), String(value));
    }
  }
  assert.throws(() => migrate(started({ stateVersion: 2, migrate: () => ({ seen: new Set() }) }), 1, [0]), failure(/Set as state\.seen/));
});

test('a module can write a Set with its own toJSON or replacer', () => {
  const own = Object.assign(new Set([1]), { toJSON: () => [1] });
  const replaced = () => JSON.stringify(new Set([2]), (_, value) => (value instanceof Set ? [...value] : value));
  const [result] = handle(started({ handle: () => ({ state: [own, replaced()] }) }), [{ key: 'a', time: 1 }]);
  assert.deepEqual(result, { state: [[1], '[2]'] });
});

test('an async function is rejected when the module is created, in every world', () => {
  assert.throws(() => stateful({ async handle() {} }), /handle is async/);
  assert.throws(() => filter({ keep: async () => false }), /keep is async/);
  assert.throws(() => aggregator({ zero: () => 0, add: async () => 1, value: () => 1 }), /add is async/);
});

test('one event that throws fails the call, with its line', () => {
  const module = started({ handle: ({ record }) => ({ state: record.value }) });
  const events = [{ key: 'a', time: 1, record: { value: 1 } }, { key: 'b', time: 1 }];
  assert.throws(() => handle(module, events), failure(/^TypeError: .* \(stateful\.test\.js:\d+\)$/));
});

test('states are migrated from other versions', () => {
  const module = started({ stateVersion: 2, migrate: (from, state, { step }) => (state === 'lost' ? undefined : [from, state, step]) });
  assert.deepEqual(migrate(module, 1, [0, 'a']), [[1, 0, 5], [1, 'a', 5]]);
  assert.deepEqual(migrate(module, 2, [0, 'a']), [0, 'a']);
  assert.throws(() => migrate(module, 1, [1, 'lost']), failure(/^migrate returned undefined/));
  assert.throws(() => migrate(started({ stateVersion: 2 }), 1, []), { tag: 'unsupported' });
});

test('Math.random follows from the seed and the input of a call, and not from earlier calls', () => {
  const module = started({ handle: () => ({ state: Array.from({ length: 100 }, Math.random) }) });
  const numbers = (seed, key) => handle(module, [{ key, time: 1 }], { seed })[0].state;
  const all = Array.from({ length: 100 }, (_, seed) => [...numbers(seed, 'a'), ...numbers(seed, 'b')]).flat();
  assert.deepEqual(numbers(0, 'a'), all.slice(0, 100));
  assert.equal(new Set(all).size, all.length);
  for (let tenth = 0; tenth < 10; tenth++) {
    assert.ok(Math.abs(all.filter((number) => Math.floor(10 * number) === tenth).length - 2000) < 200, `tenth ${tenth}`);
  }
});
