// Tests the SDK with the contract's vectors.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';

import { aggregator, assignor, filter, murmur2, partitioner, transform } from './levada.js';
import { answers, batch, groups, handle, keys } from './testing.js';

const vectors = (name) => JSON.parse(readFileSync(new URL(`../wit/0.1.0/vectors/${name}.json`, import.meta.url))).vectors;
const bytes = (hex) => Uint8Array.from(Buffer.from(hex ?? '', 'hex'));
const hex = (part) => (part === null ? null : Buffer.from(part).toString('hex'));
const headers = (record) => record.headers.map(([name, value]) => [name, hex(value)]);

// An aggregator that stores the records and groups that it gets.
function seen() {
  const shown = { records: [], groups: [] };
  const made = aggregator({
    zero: () => 0,
    add: (count, record, group) => {
      shown.records.push(record);
      shown.groups.push(group);
      return count + 1;
    },
    value: (count) => (count > 1 ? count : undefined),
  });
  made.module.init('{}');
  return { shown, ...made };
}

test('keys are read as in the vectors', () => {
  for (const vector of vectors('keys')) {
    const { parts, records, topic, time, seed } = vector.keys;
    const shown = [];
    const made = partitioner({ fields: parts, partition: (record, _, config, call) => shown.push([record, call]) && 0 });
    made.module.init('{}');
    made.partitioner.partition(bytes(vector.hex), 3);
    const readers = {
      timestamp: (record) => record.timestamp, key: (record) => hex(record.keyBytes), value: (record) => hex(record.valueBytes), headers,
    };
    assert.deepEqual(shown.map(([record]) => record.topic), records.map(() => topic), vector.name);
    for (const [part, read] of Object.entries(readers)) {
      const all = () => shown.map(([record]) => read(record));
      if (parts.includes(part)) assert.deepEqual(all(), records.map((record) => record[part]), vector.name);
      else if (shown.length > 0) assert.throws(all, new RegExp(`add '${part}' to its fields`));
    }
    assert.ok(shown.every(([, call]) => call.timeMs === time && call.seed === BigInt(seed)), vector.name);
  }
});

test('batches are read as in the vectors', () => {
  for (const vector of vectors('batch')) {
    const expected = vector.batch.sections.flatMap((section) => section.records.map((record) => [
      section.topic,
      section.partition,
      Number(record.offset),
      Number(section.base_timestamp) + (section.timestamp_type === 1 ? 0 : Number(record.timestamp_delta)),
      record.key,
      record.value,
      record.headers,
    ]));
    const { shown, aggregator } = seen();
    aggregator.fold(groups([{ key: 'all', places: expected.map((_, place) => place) }]), bytes(vector.hex), false);
    const read = shown.records.map((record) => [
      record.topic, record.partition, record.offset, record.timestamp, hex(record.keyBytes), hex(record.valueBytes), headers(record),
    ]);
    assert.deepEqual(read, expected, vector.name);
  }
});

test('groups are read as in the vectors', () => {
  for (const vector of vectors('groups')) {
    const { shown, aggregator } = seen();
    const expected = vector.groups.groups.filter((group) => group.accumulators.length === 0 && group.records.length > 0);
    if (expected.length !== vector.groups.groups.length) continue;
    const places = Math.max(0, ...expected.flatMap((group) => group.records)) + 1;
    aggregator.fold(bytes(vector.hex), batch(Array(places).fill('1')), false);
    const read = shown.groups.map(({ key, window, call }) => [key, window && [window.startMs, window.endMs], call.timeMs]);
    const each = ({ key, window, records }) => records.map(() => [key, window, vector.groups.time]);
    assert.deepEqual(read, expected.flatMap(each), vector.name);
  }
});

test('results of an aggregator are written as in the vectors', () => {
  const { aggregator } = seen();
  const records = batch(['1', '2', '3']);
  const two = groups([{ key: 'a', window: { startMs: -5, endMs: 5 }, accumulators: [4], places: [0, 2] }, { key: 'b', places: [1] }]);
  assert.deepEqual(answers(aggregator.fold(two, records, true)), [5, 6, 1]);
  assert.deepEqual(answers(aggregator.fold(two, records, false)), [6, 1]);
  assert.deepEqual(answers(aggregator.result(groups([{ key: 'a', accumulators: [6] }, { key: 'b', accumulators: [1] }]))), [6, undefined]);
  assert.equal(hex(aggregator.result(groups([{ key: 'a', accumulators: [3] }, { key: 'b', accumulators: [1] }]))),
    vectors('answers').find(({ name }) => name === 'a value and no row').hex);
  assert.throws(() => aggregator.merge(groups([{ key: 'a', accumulators: [1, 2] }])), { tag: 'unsupported' });
  assert.throws(() => aggregator.merge(groups([])), { tag: 'unsupported' });
  assert.throws(() => aggregator.subtract(groups([{ key: 'a', accumulators: [1], places: [0] }]), records), { tag: 'unsupported' });
  assert.throws(() => aggregator.fold(two, records.subarray(0, 30), false), { tag: 'failed' });
  assert.deepEqual(answers(aggregator.migrate(0, groups([{ key: 'a', accumulators: [7] }]))), [7]);
  assert.throws(() => aggregator.migrate(1, groups([{ key: 'a', accumulators: [7] }])), { tag: 'unsupported' });
});

test('keys go where Kafka’s client sends them', () => {
  for (const [key, count, expected] of [['100:48069', 12, 9], ['wu', 10, 0], ['thingäöüÄÖÜ', 10, 2], ['TT0124', 15, 10], ['ключ-7', 6, 1], ['', 6, 3]]) {
    assert.equal((murmur2(key) & 0x7fffffff) % count, expected, key);
  }
  const made = partitioner({ partition: ({ key }, count) => (key === null ? 0 : murmur2(key) % count) });
  made.module.init('{}');
  assert.equal(made.partitioner.partition(keys(['ä', null]), 7).length, 2);
});

test('filters and transforms use the JSON form', () => {
  const kept = filter({ fields: ['key', 'value'], init: ({ least }) => least, keep: ({ value }, least) => value >= least });
  assert.deepEqual(kept.module.describe().fields, { key: true, value: true });
  assert.throws(() => kept.transformJson.transformJson('[]', 0n, 0n), { tag: 'failed' });
  kept.module.init('{"least":2}');
  assert.deepEqual(kept.transformJson.transformJson('[{"value":1},{"value":2},{}]', 0n, 0n), { tag: 'keep', val: new Uint32Array([1]) });
  const judged = transform({ transform: (_, config, call) => ({ reject: `${call.timeMs} ${call.seed}` }) });
  judged.module.init('{}');
  assert.equal(judged.transformJson.transformJson('[{}]', 7n, 2n ** 63n).val, '[{"reject":"7 9223372036854775808"}]');
  const refusing = filter({ init: () => { throw new Error('not so'); }, keep: () => true });
  assert.throws(() => refusing.module.init('{}'), (error) => /^not so \(levada\.test\.js:\d+\)$/.test(error));
});

test('an error names the line where it was thrown', () => {
  const failing = filter({ keep: ({ value }) => value.magnitude.length });
  failing.module.init('{}');
  const call = (records) => () => failing.transformJson.transformJson(records, 0n, 0n);
  assert.throws(call('[{"value":{}}]'), ({ val }) => /^TypeError: .*undefined.* \(levada\.test\.js:\d+\)$/.test(val));
  assert.throws(call('no JSON'), ({ val }) => /^SyntaxError: /.test(val) && !val.includes('levada.js'));
  const thrown = transform({ transform: () => { throw new Error('too big: 7'); } });
  thrown.module.init('{}');
  assert.throws(() => thrown.transformJson.transformJson('[{}]', 0n, 0n), ({ val }) => /^too big: 7 \(levada/.test(val));
});

test('the examples of the README accept every record', async () => {
  const pages = ['docs/own-build.md', 'README.md', 'docs/aggregators.md', 'docs/stateful.md'];
  const readme = pages.map((page) => readFileSync(new URL(`../${page}`, import.meta.url), 'utf8')).join('');
  const sdk = new URL('levada.js', import.meta.url);
  const shown = [...readme.matchAll(/```js\n(.*?)```/gs)].map(([, text]) =>
    import(`data:text/javascript,${encodeURIComponent(text.replace(/'(levada|\.\/(levada\/)?levada\.js)'/, `'${sdk}'`))}`));
  const [filtering, assigning, aggregating, { default: sketch }, alerting] = await Promise.all(shown);
  filtering.module.init('{"at_least":5}');
  const values = [{ magnitude: 5 }, { magnitude: 4.9 }, { magnitude: null }, {}, null, 1, [1], 'words'];
  const records = [...values.map((value) => ({ value })), {}];
  assert.deepEqual([...filtering.transformJson.transformJson(JSON.stringify(records), 0n, 0n).val], [0]);
  assigning.module.init('{}');
  const member = (subscribed) => ({ memberId: 'id', subscribed, owned: [] });
  const topics = [3, 2].map((count) => ({ partitions: Array.from({ length: count }, (_, partition) => ({ partition })) }));
  const lists = assigning.assignor.assign({ members: [member([]), member([1])], topics });
  assert.deepEqual(lists, [[], [{ topic: 1, partition: 0 }, { topic: 1, partition: 1 }]]);
  aggregating.module.init('{}');
  const orders = batch(['{"amount":3}', 'words', '{}']);
  const accumulators = answers(aggregating.aggregator.fold(groups([{ key: 'a', places: [0, 1, 2] }]), orders, false));
  const window = { startMs: 0, endMs: 500 };
  assert.deepEqual(answers(aggregating.aggregator.result(groups([{ key: 'a', window, accumulators }]))), [6]);
  sketch.module.init('{}');
  const visits = Array.from({ length: 3000 }, (_, index) => `{"customer":"c${index % 1000}"}`);
  const registers = answers(sketch.aggregator.fold(groups([{ key: 'a', places: [...visits.keys()] }]), batch(visits), false));
  const [estimate] = answers(sketch.aggregator.result(groups([{ key: 'a', accumulators: registers }])));
  assert.ok(Math.abs(estimate - 1000) < 50, String(estimate));
  alerting.module.init('{"after_ms":5}');
  const [heard, silent] = [false, true].map((silent) => ({ last: 1, silent }));
  const events = [{ key: 'a', time: 1, record: {} }, { key: 'b', time: 6, state: heard }, { key: 'c', time: 0, state: silent, record: {} }];
  assert.deepEqual(handle(alerting.stateful, events), [
    { state: heard, timer: 6, emit: [] },
    { state: silent, emit: [{ value: { status: 'silent', last: 1 } }] },
    { state: heard, timer: 6, emit: [{ key: 'c', value: { status: 'back' } }] },
  ]);
});

test('a transform reads and emits text and bytes', () => {
  const { module, transformJson } = transform({
    fields: ['value', 'text', 'bytes'],
    transform: ({ value, text, valueBytes }) => ({ emit: [value ? { value } : text ? { text } : { to: 'raw', valueBytes }] }),
  });
  assert.deepEqual(module.describe().fields, {});
  module.init('{}');
  const { val } = transformJson.transformJson('[{"value":1},{"text":"GET /a"},{"valueBytes":[255]}]', 0n, 0n);
  assert.deepEqual(JSON.parse(val).flatMap(({ emit }) => emit), [{ value: 1 }, { text: 'GET /a' }, { to: 'raw', value_base64: '/w==' }]);
});

test('a result of the wrong form fails, and names the right form', ({ mock }) => {
  mock.method(console, 'error', () => {});
  let result;
  const options = { partition: () => result, assign: () => result, transform: () => result };
  const [placing, assigning, changing] = [partitioner, assignor, transform].map((kind) => kind(options));
  for (const { module } of [placing, assigning, changing]) module.init('{}');
  assert.throws(() => changing.transformJson.transformJson('[{}]', 0n, 0n), { val: /expected 'pass'/ });
  result = true;
  assert.deepEqual([...placing.partitioner.partition(keys(['a']), 2)], [1]);
  const lists = [[[0, 1]], [[{ topic: 0, partition: 0.5 }]], [[{ topic: 'orders', partition: 0 }]]];
  for (result of [undefined, null, NaN, 'PT', '', true, 1.5, -1, 3, ...lists]) {
    assert.throws(() => placing.partitioner.partition(keys(['a']), 3), { val: /the number of a partition/ });
    assert.throws(() => assigning.assignor.assign({}), { val: /for each member/ });
  }
  result = 2n;
  assert.deepEqual([...placing.partitioner.partition(keys(['a']), 3)], [2]);
});
