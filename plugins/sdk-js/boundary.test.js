// Tests which parts of a record a module gets, and which of its results pass.

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { script } from './levada-parts.js';
import { aggregator, assignor, filter, murmur2, partitioner, stateful, transform } from './levada.js';
import { handle, keys } from './testing.js';

const declared = ({ module }) => Object.keys(module.describe().fields).sort().join(' ');

function call(made, record = { value: { id: 1 } }) {
  made.module.init('{}');
  return made.transformJson.transformJson(JSON.stringify([record]), 0n, 0n).val;
}

const verdictOf = (verdict, record) => JSON.parse(call(transform({ transform: () => verdict }), record))[0];

/**
 * Lets a test run as in the interpreter of a broker that takes exceptions. Returns the messages of its warnings.
 * @param {import('node:test').TestContext} context
 * @returns {() => string[]}
 */
function asScript(context) {
  script.exceptions = [];
  context.after(() => (script.exceptions = undefined));
  const { mock } = context.mock.method(console, 'warn', () => {});
  return () => mock.calls.map((call) => call.arguments[0]);
}

const ALL = 'headers key place timestamp value';
const declaredBy = (source) => declared(filter({ keep: (0, eval)(`(${source})`) }));

test('a function that provably reads only some parts gets no others', () => {
  for (const [source, fields] of [
    ['({ value }) => value.key + value.timestamp', 'value'],
    ['({ value: { key, offset } }, { headers }) => ({ topic: 1 })', 'value'],
    ["({ value = { a: '}' }, /* key, */ timestamp: at }) => at", 'timestamp value'],
    ['r => r?.key && r.value.headers', 'key value'],
    ['function keep($r, config) { return $r\n.offset > config.timestamp; }', 'place'],
    ['({ keep(record) { const { headers, key: id } = record; return headers; } }).keep', 'headers key'],
    ['(r) => `\n// ${r.key}`', 'key'],
    ['() => true', ''],
  ]) {
    assert.equal(declaredBy(source), fields, source);
  }
  assert.equal(declared(filter({ fields: ['value'], keep: ({ key }) => key })), 'key value');
  assert.equal(declared(partitioner({ partition: ({ keyBytes }) => keyBytes })), 'key');
  assert.equal(declared(partitioner({ partition: ({ text }) => text })), 'key value');
  assert.equal(declared(stateful({ handle: ({ key, record }) => record && [key, record.value] })), 'value');
  assert.equal(declared(stateful({ handle: ({ record: { key } = {} }) => key })), 'key value');
  assert.equal(declared(stateful({ handle: (event) => (event.record ? event.record.headers : event.key) })), 'headers value');
});

test('any other function of a script gets all parts, and that of a built module the headers only if it seems to use them', (context) => {
  const withHeaders = [
    '(record) => ({ emit: [{ value: { error: 1, record } }] })',
    '(record) => ({ emit: [{ value: { original: record } }] })',
    '(record, config) => record[config.part]',
    '({ value, ...rest }) => ({ emit: [{ value: rest }] })',
    '(r) => ({ emit: [{ value: { ...r, z: 1 } }] })',
    '(r) => JSON.stringify(r)',
    'function () { return arguments[0].headers; }',
  ];
  const without = [
    '(record) => helper(1, record, other.text)',
    '(r) => ({ emit: [{ ...r, value: { ...r.value } }] })',
    '({ value, ...rest }) => ({ emit: [{ ...rest, value }] })',
    '(...all) => all[0].timestamp',
    "(r) => r.hasOwnProperty('key')",
    '(r) => { const { key, ...rest } = r; return rest; }',
  ];
  for (const source of withHeaders) assert.equal(declaredBy(source), ALL, source);
  for (const source of without) assert.equal(declaredBy(source), 'key place timestamp value', source);
  const late = (record) => record.headers.length > 0;
  assert.throws(() => call(filter({ keep: (record) => late(record) })), { val: /add 'headers' to its fields/ });
  asScript(context);
  for (const source of [...withHeaders, ...without]) assert.equal(declaredBy(source), ALL, source);
  assert.equal(declared(stateful({ handle: (event) => late(event) })), ALL);
  assert.equal(declared(partitioner({ partition: (record) => late(record) })), 'headers key timestamp value');
  assert.equal(declared(filter({ fields: ['value'], keep: (record) => late(record) })), 'value');
});

test('a part that JSON cannot hold fails only the record whose function uses it', (context) => {
  asScript(context);
  const headers = [['trace', { base64: '/w==' }], ['tenant', 'acme']];
  const outcomeOf = (change) => {
    const record = { headers, unreadable: ['key', 'value', 'headers'] };
    const [verdict] = JSON.parse(call(transform({ transform: (all) => change(all) }), record));
    return script.exceptions.pop()?.[1] ?? verdict;
  };
  assert.equal(outcomeOf((record) => (new Map(record.textHeaders).get('tenant') === 'acme' ? 'pass' : 'drop')), 'pass');
  assert.deepEqual(outcomeOf(({ key, headers }) => ({ emit: [{ key, headers }] })), { emit: [{ headers }] });
  assert.deepEqual(outcomeOf(({ headers }) => ({ emit: [{ value: headers[0][1].bytes[0] }] })), { emit: [{ value: 255 }] });
  assert.match(outcomeOf(({ value }) => value), /not valid JSON/);
  assert.match(outcomeOf(({ key }) => key.length), /read keyBytes/);
  assert.match(outcomeOf(({ headers }) => ({ emit: [{ value: headers }] })), /the header is not UTF-8/);
});

test('a stateful script can store a record whose key and header are not UTF-8', (context) => {
  asScript(context);
  const headers = [['trace', { base64: '/w==' }], ['tenant', 'acme']];
  const record = { value: { n: null }, headers, unreadable: ['key', 'headers'] };
  const emittedLater = (toRecord) => {
    const made = stateful({
      handle: (event) => (event.record ? { state: [event.record] } : { state: event.state, emit: event.state.map(toRecord) }),
    });
    made.module.init('{}');
    const [{ state }] = handle(made.stateful, [{ key: 'a', time: 1, record }]);
    const [later] = handle(made.stateful, [{ key: 'a', time: 2, state }]);
    assert.deepEqual(later.state, state);
    return later.emit;
  };
  assert.deepEqual(emittedLater(({ value }) => ({ value })), [{ value: { n: null } }]);
  assert.deepEqual(emittedLater((stored) => ({ ...stored, key: 'a' })), [{ key: 'a', value: { n: null }, headers }]);
  assert.throws(() => emittedLater((stored) => stored), { val: /emit\[0\]\.key: a state cannot keep a key that is not UTF-8/ });
  assert.throws(() => emittedLater(({ key }) => ({ value: `${key}` })), { val: /the key of the stored record is not UTF-8/ });
});

test('an exception fails only its record, with its line', (context) => {
  asScript(context);
  const records = JSON.stringify([{ value: { n: 1 } }, { value: {} }, { value: { n: 3 } }]);
  const keeps = filter({ keep: ({ value }) => value.n.toFixed() > 0 });
  const changes = transform({ transform: ({ value }) => ({ emit: [{ value: value.n }] }) });
  const places = partitioner({ partition: ({ key }) => key.length });
  for (const { module } of [keeps, changes, places]) module.init('{}');
  assert.deepEqual([...keeps.transformJson.transformJson(records, 0n, 0n).val], [0, 2]);
  assert.equal(changes.transformJson.transformJson(records, 0n, 0n).val, '[{"emit":[{"value":1}]},"drop",{"emit":[{"value":3}]}]');
  assert.deepEqual([...places.partitioner.partition(keys(['a', null, 'abc']), 4)], [1, 0, 3]);
  assert.deepEqual(script.exceptions.map(([index]) => index), [1, 1, 1]);
  assert.match(script.exceptions[0][1], /toFixed.*\(boundary.test.js:\d+\)$/);
});

test('unknown members and options, and a change of a record that passes, warn once and change no result', (context) => {
  const warnings = asScript(context);
  const order = { value: { status: 'test', amount: 1, card: 2 } };
  const isLarge = (record) => record.then ?? record.amount > 0;
  for (const [options, kept, warning] of [
    [{ keep: ({ status }) => status !== 'test' }, 1, /no member status.*did you mean value.status\? \(boundary.test.js/],
    [{ keep: (record) => isLarge(record) }, 0, /no member amount/],
    [{ keep: (r) => [r.value].some((r) => r.card) }, 1],
    [{ keep: () => true, configschema: {} }, 1, /option configschema is unknown.*did you mean configSchema/],
    [{ keep() { return this.least > 0; }, least: 1 }, 1],
    [{ keep: ({ value }) => delete value.card }, 1, /keeps its stored bytes/],
    [{ keep: ({ value }) => delete value.pin }, 1],
    [{ fields: ['value'], keep: (record) => JSON.stringify(record).length > 0 }, 1, /only the parts that the option fields names/],
  ]) {
    const before = warnings().length;
    const made = filter(options);
    assert.deepEqual([call(made, order).length, call(made, order).length], [kept, kept]);
    const messages = warnings().slice(before);
    assert.ok(warning ? messages.length === 1 && warning.test(messages[0]) : messages.length === 0, `${options.keep}: ${messages}`);
  }
  const made = stateful({ handle: ({ value }) => ({ state: value ?? 0 }), onTimer() {} });
  made.module.init('{}');
  handle(made.stateful, [{ key: 'a', time: 1, record: order }]);
  assert.match(warnings().slice(-2).join(), /option onTimer is unknown.*did you mean record.value\?/);
});

let lastLine = 0;

// The SDK writes each message once, and tells them apart by the line of the function, which Node.js does not give.
const onOwnLine = (reader) => Object.assign(reader, { fileName: 'case.js', lineNumber: ++lastLine, columnNumber: 1 });

test('a change in place warns if no emitted record has that part', (context) => {
  const warnings = asScript(context);
  const record = { key: 'a', value: { card: 1 }, headers: [['a', 'b']], timestamp: 5 };
  const changedParts = (run) => {
    const before = warnings().length;
    run();
    return warnings().slice(before).map((message) => /changed the (\w+) of a record in place/.exec(message)[1]);
  };
  for (const [judge, parts] of [
    [({ value }) => (delete value.card, { emit: [{ key: 'k' }] }), ['value']],
    [(r) => ((r.key = 'k'), 'pass'), ['key']],
    [(r) => (r.headers.push(['c', 'd']), r.timestamp++, { emit: [{ value: 1 }] }), ['headers', 'timestamp']],
    [({ value }) => (delete value.card, { emit: [{}, { value }] }), []],
    [({ value }) => (delete value.card, { emit: [{ text: JSON.stringify(value) }] }), []],
    [({ value }) => (delete value.card, { emit: [] }), []],
    [(r) => ((r.key = 'k'), { emit: [r] }), []],
    [(r) => ((r.key = 'k'), 'drop'), []],
  ]) {
    assert.deepEqual(changedParts(() => call(transform({ transform: onOwnLine(judge) }), record)), parts, String(judge));
  }
  const binary = { value: 1, headers: [['trace', { base64: '/w==' }]], unreadable: ['key', 'headers'] };
  assert.deepEqual(changedParts(() => call(filter({ keep: onOwnLine((r) => Boolean(r)) }), binary)), []);
  const made = stateful({ handle: onOwnLine(({ record }) => (delete record?.value.card, { emit: [record ? {} : { value: 1 }] })) });
  made.module.init('{}');
  assert.deepEqual(changedParts(() => handle(made.stateful, [{ key: 'a', time: 1 }, { key: 'b', time: 1, record }])), ['value']);
});

test('a certain mistake with headers warns', (context) => {
  const warnings = asScript(context);
  const kinds = { keep: filter, partition: partitioner, handle: stateful, add: aggregator };
  for (const [name, source, warning] of [
    ['keep', "({ headers }) => headers.tenant === 'acme'", /headers is a list .* no member tenant; write new Map/],
    ['keep', "(r) => r.headers?.['x-tenant']", /no named members/],
    ['keep', '(r) => { const { textHeaders } = r; return `${textHeaders.get("a")}`; }', /no member get/],
    ['handle', '({ record }) => ({ state: record?.headers.tenant })', /no member tenant/],
    ['partition', "({ headers }) => new Map(headers).get('tenant') === 'acme'", /are bytes/],
    ['add', '(sum, r) => sum + (Object.fromEntries(r.headers).tenant !== "acme")', /are bytes/],
    ['keep', "({ headers }) => new Map(headers).get('tenant') === 'acme'"],
    ['partition', "({ textHeaders }) => new Map(textHeaders).get('tenant') === 'acme'"],
    ['partition', "({ headers }) => new Map(headers).get('tenant') === undefined || headers[0][0] === 'a'"],
    ['keep', "({ headers }) => headers.length ? `headers.tenant` : 'headers.tenant' /* headers.tenant */"],
    ['keep', '({ headers }) => { headers = Object.fromEntries(headers); return headers.tenant; }'],
    ['keep', "(r) => { const headers = new Map(r.headers); return headers.get('a'); }"],
    ['keep', '({ headers, value }) => headers.length && value.headers.host'],
    ['keep', '({ headers, value }) => headers.length && value.some(({ headers }) => headers.host)'],
    ['keep', '(r) => r.value.some((r) => r.headers.host)'],
  ]) {
    const before = warnings().length;
    kinds[name]({ [name]: onOwnLine((0, eval)(`(${source})`)) }).module.init('{}');
    const messages = warnings().slice(before);
    assert.ok(warning ? messages.length === 1 && warning.test(messages[0]) : messages.length === 0, `${source}: ${messages}`);
  }
});

test('the warning for a misspelled member proposes the right one, unless the value has that name', (context) => {
  const warnings = asScript(context);
  const made = stateful({ handle: ({ sate, tiemr, times, record }) => ({ state: [sate, tiemr, times, record.ofset].length }) });
  made.module.init('{}');
  handle(made.stateful, [{ key: 'a', time: 1, record: { value: { times: 2 } } }]);
  assert.deepEqual(warnings().map((message) => /did you mean (.*)\?/.exec(message)[1]), ['state', 'timer', 'record.value.times', 'offset']);
});

test('an object without a prototype comes back as such from a state', () => {
  const made = stateful({
    handle({ state = { counts: Object.create(null), empty: Object.create(null), plain: {} }, key }) {
      state.counts[key] = (state.counts[key] ?? 0) + 1;
      return { state, emit: [{ value: Object.values(state).map((part) => 'toString' in part) }] };
    },
  });
  made.module.init('{}');
  let state = '';
  for (const key of ['1', 'constructor', '__proto__', 'constructor']) {
    const reactions = made.stateful.handle(`[{"key":"${key}","time":1${state}}]`, 0n, 0n);
    assert.deepEqual(JSON.parse(reactions)[0].emit, [{ value: [false, false, true] }]);
    state = `,${/"state":.*(?=,"emit")/.exec(reactions)[0]}`;
  }
  assert.equal(state.replace(/\s/g, ''), ',"state":{"counts":{"1":1,"constructor":2,"__proto__":1},"empty":{},"plain":{}}');
});

test('an emitted part that is undefined is no copy of the input', () => {
  for (const name of ['value', 'text', 'valueBytes', 'key', 'keyBytes', 'headers', 'timestamp']) {
    assert.throws(() => verdictOf({ emit: [{ [name]: undefined }] }), { val: new RegExp(`undefined as emit\\[0\\]\\.${name}:`) });
  }
  assert.deepEqual(verdictOf({ emit: [{ value: undefined, tombstone: true }] }), { emit: [{ tombstone: true }] });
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
    [{ value: 1, text: 'a' }, 'in another form too; set the unwanted form to undefined'],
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

test('an assignor gets each lag as a Number, although the bindings pass a BigInt', () => {
  let lags;
  const made = assignor({
    assign({ topics }) {
      lags = topics[0].partitions.map(({ lag }) => lag);
      return [];
    },
  });
  made.module.init('{}');
  const partitions = [5n, null, 7].map((lag, partition) => ({ partition, lag }));
  made.assignor.assign({ members: [], topics: [{ partitions }] });
  assert.deepEqual(lags, [5, null, 7]);
});
