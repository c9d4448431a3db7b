// Tests which parts of a record a module gets, and which of its results pass.

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { script } from './levada-parts.js';
import { filter, murmur2, partitioner, stateful, transform } from './levada.js';

const declared = ({ module }) => Object.keys(module.describe().fields).sort().join(' ');

function call(made, record = { value: { id: 1 } }) {
  made.module.init('{}');
  return made.transformJson.transformJson(JSON.stringify([record]), 0n, 0n).val;
}

const verdictOf = (verdict, record) => JSON.parse(call(transform({ transform: () => verdict }), record))[0];

test('a module declares the parts that its function reads, and no others', () => {
  for (const [source, fields] of [
    ['({ value }) => value.key + value.timestamp', 'value'],
    ['({ value: { key, offset } }, { headers }) => ({ topic: 1 })', 'value'],
    ["({ value = { a: '}' }, /* key, */ timestamp: at }) => at", 'timestamp value'],
    ['r => r?.key && r.value.headers', 'key value'],
    ['function keep($r, config) { return $r\n.offset > config.timestamp; }', 'place value'],
    ['({ keep(record) { const { headers } = record; return headers; } }).keep', 'headers value'],
    ['({ value, ...rest }) => rest.topic', 'place value'],
    ['(...all) => all[0].timestamp', 'timestamp value'],
    ['function () { return arguments[0].headers; }', 'headers value'],
    ['(record, config) => record[config.part]', 'headers key place timestamp value'],
    ['({ value, ...rest }) => ({ emit: [{ value: rest }] })', 'headers key place timestamp value'],
    ['(r) => ({ emit: [{ value: { ...r, z: 1 } }] })', 'headers key place timestamp value'],
    ['(r) => JSON.stringify(r)', 'headers key place timestamp value'],
    ['(r) => ({ emit: [{ ...r, value: { ...r.value } }] })', 'value'],
    ['({ value, ...rest }) => ({ emit: [{ ...rest, value }] })', 'value'],
    ['(record) => helper(record, other.text)', 'value'],
  ]) {
    assert.equal(declared(filter({ keep: (0, eval)(`(${source})`) })), fields, source);
  }
  assert.equal(declared(filter({ fields: ['value'], keep: ({ key }) => key })), 'key value');
  assert.equal(declared(partitioner({ partition: ({ keyBytes }) => keyBytes })), 'key');
  assert.equal(declared(partitioner({ partition: ({ text }) => text })), 'key value');
  assert.equal(declared(stateful({ handle: ({ key, record }) => record && [key, record.value] })), 'value');
  assert.equal(declared(stateful({ handle: ({ record: { key } = {} }) => key })), 'key value');
  assert.equal(declared(stateful({ handle: (event) => (event.record ? event.record.headers : event.key) })), 'headers value');
});

test('a part that only another function reads is found in a script, and fails without its text', (context) => {
  const late = (record) => record.timestamp > 5;
  assert.throws(() => call(filter({ keep: (record) => late(record) })), { val: /add 'timestamp' to its fields/ });
  context.after(() => (script.text = undefined));
  script.text = String(late);
  assert.equal(declared(filter({ keep: (record) => late(record) })), 'timestamp value');
});

test('an emitted part that is undefined is no copy of the input', () => {
  for (const name of ['value', 'text', 'valueBytes', 'key', 'keyBytes', 'headers', 'timestamp']) {
    assert.throws(() => verdictOf({ emit: [{ [name]: undefined }] }), { val: new RegExp(`undefined as emit\\[0\\]\\.${name}:`) });
  }
  assert.deepEqual(verdictOf({ emit: [{ value: undefined, text: 'a', to: undefined }] }), { emit: [{ text: 'a' }] });
  assert.deepEqual(verdictOf({ emit: [{ key: 'a', value: undefined }] }, {}), { emit: [{ key: 'a' }] }, 'the input is a tombstone');
});

test('a result that would change fails, and names its place', () => {
  const circle = {};
  circle.own = circle;
  for (const [record, reason] of [
    [{ value: { none: null, list: [1, NaN] } }, 'NaN as emit[1].value.list[1]'],
    [{ key: 'a', value: [undefined, NaN] }, 'NaN as emit[1].value[1]'],
    [{ value: { at: new Date(NaN) } }, 'the date is invalid'],
    [{ value: { bytes: new Uint8Array(1) } }, 'Uint8Array as emit[1].value.bytes'],
    [{ value: { error: new Error('a') } }, 'Error as emit[1].value.error'],
    [{ value: { trim: ''.trim } }, 'a function as emit[1].value.trim'],
    [{ value: Object.assign([], { a: 1 }) }, 'named members'],
    [{ value: circle }, 'it contains itself'],
    [{ key: 7, value: 1 }, '7 as emit[1].key: expected a text'],
    [{ key: '\ud83d', value: 1 }, 'half of a character'],
    [{ headers: [['a', 1]] }, '1 as emit[1].headers[0][1]'],
    [{ timestamp: 1.5 }, 'whole milliseconds'],
    [{ topic: 'other' }, 'a text as emit[1].topic'],
    [{ value: 1, text: 'a' }, 'in another form'],
  ]) {
    assert.throws(() => verdictOf({ emit: [{}, record] }), ({ val }) => val.includes(reason), reason);
  }
  assert.throws(() => verdictOf({ id: 1, x: 1 }), { val: /expected 'pass', 'drop'/ });
});

test('a result with one usual form in JSON passes', () => {
  const value = { left: undefined, at: new Date(0), point: new (class { x = -0; })(), list: [undefined], half: '\ud83d' };
  const expected = { at: '1970-01-01T00:00:00.000Z', point: { x: 0 }, list: [null], half: '\ud83d' };
  assert.deepEqual(verdictOf({ emit: [{ value, timestamp: new Date(7) }] }), { emit: [{ value: expected, timestamp: 7 }] });
});

test('a filter and murmur2 reject what they would misread', () => {
  for (const keep of [() => 'drop', () => ({ reject: 'no' }), () => Promise.resolve(false), ({ value }) => { Boolean(value); }]) {
    assert.throws(() => call(filter({ keep })), { val: /expected true or false/ });
  }
  assert.equal(call(filter({ keep: ({ value }) => value }), { value: 'drop' }).length, 1);
  assert.equal(call(filter({ keep: ({ value }) => value.missing })).length, 0);
  for (const key of [977, 977n, true, {}, ['a'], undefined]) assert.throws(() => murmur2(key), /murmur2 needs a text/);
  assert.equal(murmur2([97]), murmur2('a'));
});

test('a function may keep a cache in its config', () => {
  assert.equal(call(filter({ keep: ({ value }, config) => (config.pattern ??= /1/).test(value.id) })).length, 1);
});
