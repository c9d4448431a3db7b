// For modules in JavaScript: copy this file beside yours. Each function here creates the exports of one world from plain
// functions, and reads and writes the contract's byte layouts (plugins/wit/0.1.0/layouts.md) for you.
//
//     import { filter } from './levada.js';
//     export const { module, transformJson } = filter({
//       keep: (record, config) => record.value?.magnitude >= config.at_least,
//     });
//
// All functions have these options:
// - `fields`: the parts of a record that are read: 'key', 'value', 'headers', 'timestamp', 'place'
// - `configSchema`: a JSON Schema for the config, as an object
// - `init`: gets the config, and returns the `config` of the other functions. If it throws, the user who sent the config gets the
//   message.
//
// `call.timeMs` and `call.seed` (a BigInt) are the clock and the random seed of a call. `Date.now()` and `Math.random()` use them.
//
// `console.log`, `debug`, `info`, `warn` and `error` write to the module's log (`levada module logs NAME`), and so does `log` below.

const LAYOUT_VERSION = 1;

// The functions of the broker. Tests in Node.js do not have them, and use its console instead.
const host = await import('levada:plugin/host@0.1.0').catch(() => undefined);

// Lines that were written while the module was built, when the host cannot be called yet; `init` writes them.
let early = [];

// Writes to the module's log. The level is 'debug', 'info', 'warn' or 'error'.
export function log(level, message) {
  if (!host) console[level](message);
  else if (early) early.push([level, String(message)]);
  else host.log(level, String(message));
}

// Adds to one of the module's counters, which its statistics show.
export function counter(name, delta = 1) {
  host?.counter(name, Number(delta));
}

// QuickJS has no console.
globalThis.console ??= Object.fromEntries(
  Object.entries({ log: 'info', debug: 'debug', info: 'info', warn: 'warn', error: 'error' }).map(([name, level]) =>
    [name, (...values) => log(level, values.map(shown).join(' '))]),
);

function shown(value) {
  if (typeof value === 'string') return value;
  if (value instanceof Error) return failure(value);
  try {
    return JSON.stringify(value) ?? String(value);
  } catch {
    // A BigInt, or an object that contains itself.
    return String(value);
  }
}

// Keeps or drops records. `keep(record, config, call)` returns true or false. A record has `key`, `value` (undefined in a tombstone),
// `headers`, `timestamp`, `topic`, `partition`, `offset`, if `fields` names them.
export function filter(options) {
  return transformModule(options, (records, config, call) => {
    const kept = [];
    for (let index = 0; index < records.length; index++) {
      if (options.keep(records[index], config, call)) kept.push(index);
    }
    return { tag: 'keep', val: new Uint32Array(kept) };
  });
}

// Passes, drops, changes or rejects records. `transform(record, config, call)` returns 'pass', 'drop', { reject: 'reason' } or
// { emit: [{ key, value, headers, timestamp, tombstone }, …] }. Emitted records replace the original one, and copy the parts that they
// do not have from it.
export function transform(options) {
  return transformModule(options, (records, config, call) => {
    const verdicts = records.map((record) => options.transform(record, config, call));
    return { tag: 'each', val: JSON.stringify(verdicts) };
  });
}

// Chooses the partition of a record. `partition(record, partitionCount, config, call)` returns a number from 0 to below the count. A
// record has `topic`, `key` (text or null), `value` (parsed JSON, else undefined), `keyBytes`, `valueBytes`, `headers`, `timestamp`. The
// broker's own partitioner uses `murmur2` below.
export function partitioner(options) {
  const { module, run } = createModule({ fields: ['key'], ...options });
  const partition = (keys, partitionCount) => {
    try {
      const { records, call } = readKeys(keys);
      return new Uint32Array(run((config) => records.map((one) => options.partition(one, partitionCount, config, call))));
    } catch (error) {
      // This function of the contract has no error result. So the call traps, and the last logged error is the reason.
      log('error', error.val ?? failure(error));
      throw error;
    }
  };
  return { module, partitioner: { partition } };
}

// Assigns partitions to members. `assign(input, config)` returns a list of { topic, partition } for each of `input.members`. A topic is
// an index in `input.topics`.
export function assignor(options) {
  const { module, run } = createModule({ fields: [], ...options });
  return { module, assignor: { assign: (input) => run((config) => options.assign(input, config)) } };
}

// Computes values from groups of records. `zero(config)` returns an empty accumulator, any JSON. `add(accumulator, record, group, config)`
// returns the accumulator after the record. `value(accumulator, group, config)` returns any JSON, or undefined if the group has no row.
// Optional: `merge(accumulator, later, config)`, `remove(accumulator, record, group, config)`,
// `migrate(fromVersion, accumulator, config)`, `stateVersion`. A group has `key` and `window` ({ startMs, endMs } or null).
// Only `value` gets the window, because one accumulator may belong to several windows.
export function aggregator(options) {
  const { module, run } = createModule(options);
  const accumulator = (group) => JSON.parse(text(group.accumulators[0]));
  const answered = (bytes, answer) =>
    run((config) => writeAnswers(readGroups(bytes).map((group) => answer(group, config))));
  const offered = (name) => options[name] ?? (() => { throw { tag: 'unsupported' }; });
  const folded = (step, each) => (bytes, batch, eachRecord) =>
    run((config) => {
      const records = readBatch(batch);
      const answers = [];
      for (const group of readGroups(bytes)) {
        let state = group.accumulators.length ? accumulator(group) : options.zero(config);
        for (const place of group.places) {
          state = step(state, records[place], group, config);
          if (each && eachRecord) answers.push(state);
        }
        if (!(each && eachRecord)) answers.push(state);
      }
      return writeAnswers(answers);
    });
  return {
    module,
    aggregator: {
      fold: folded(options.add, true),
      result: (bytes) => answered(bytes, (group, config) => options.value(accumulator(group), group, config)),
      // With a call without groups, the broker asks whether the module can merge.
      merge: (bytes) => !options.merge ? run(offered('merge')) : answered(bytes, (group, config) =>
        group.accumulators.map((part) => JSON.parse(text(part))).reduce((all, later) => options.merge(all, later, config))),
      subtract: folded((state, ...rest) => offered('remove')(state, ...rest), false),
      migrate: (fromVersion, bytes) => answered(bytes, (group, config) =>
        fromVersion === (options.stateVersion ?? 0)
          ? accumulator(group)
          : offered('migrate')(fromVersion, accumulator(group), config)),
    },
  };
}

// The 32-bit MurmurHash2 of Kafka's clients, for bytes or a text. They choose this partition for a key:
// (murmur2(key) & 0x7fffffff) % partitionCount.
export function murmur2(key) {
  const bytes = typeof key === 'string' ? utf8(key) : key;
  const M = 0x5bd1e995;
  let hash = 0x9747b28c ^ bytes.length;
  let at = 0;
  for (; at + 4 <= bytes.length; at += 4) {
    let word = bytes[at] | (bytes[at + 1] << 8) | (bytes[at + 2] << 16) | (bytes[at + 3] << 24);
    word = Math.imul(word, M);
    word = Math.imul(word ^ (word >>> 24), M);
    hash = Math.imul(hash, M) ^ word;
  }
  if (at < bytes.length) {
    for (let i = at; i < bytes.length; i++) hash ^= bytes[i] << (8 * (i - at));
    hash = Math.imul(hash, M);
  }
  hash = Math.imul(hash ^ (hash >>> 13), M);
  return (hash ^ (hash >>> 15)) >>> 0;
}

function transformModule(options, judge) {
  const { module, run } = createModule(options);
  const transformJson = (records, timeMs, seed) =>
    run((config) => judge(JSON.parse(records), config, { timeMs: Number(timeMs), seed: BigInt(seed) }));
  return { module, transformJson: { transformJson } };
}

// Creates the interface `module`, and a function that runs the calls of the others. An exception becomes an error of the contract.
function createModule({ fields = ['value'], configSchema, stateVersion = 0, init = (config) => config }) {
  let state;
  const module = {
    describe: () => ({
      layoutVersion: LAYOUT_VERSION,
      fields: Object.fromEntries(fields.map((field) => [field, true])),
      configSchema: configSchema && JSON.stringify(configSchema),
      stateVersion,
    }),
    init: (config) => {
      const lines = early ?? [];
      early = undefined;
      lines.forEach((line) => log(...line));
      try {
        state = { config: init(JSON.parse(config)) };
      } catch (error) {
        throw String(error?.message ?? error);
      }
    },
  };
  const run = (call) => {
    if (!state) throw { tag: 'failed', val: 'the module is not initialised' };
    try {
      return call(state.config);
    } catch (error) {
      throw error?.tag ? error : { tag: 'failed', val: failure(error) };
    }
  };
  return { module, run };
}

// The message of an error, and the line of the module where it was thrown.
function failure(error) {
  if (!(error instanceof Error)) return String(error?.message ?? error);
  const text = error.name === 'Error' ? error.message : String(error);
  // A line of the stack is `at judge (/module.js:12:7)`; Node.js says `(file:///…/module.js:12:7)`.
  const places = String(error.stack).matchAll(/([^\s/(]+:\d+):\d+\)?$/gm);
  const place = [...places].map(([, place]) => place).find((place) => !place.startsWith('levada.js:'));
  return place ? `${text} (${place})` : text;
}

// Layouts. QuickJS has no TextDecoder, so text is converted through percent-encoding.

function text(bytes) {
  let latin = '';
  for (let at = 0; at < bytes.length; at += 4096) latin += String.fromCharCode.apply(null, bytes.subarray(at, at + 4096));
  return decodeURIComponent(escape(latin));
}

function utf8(string) {
  return Uint8Array.from(unescape(encodeURIComponent(string)), (char) => char.charCodeAt(0));
}

class Rec {
  constructor(parts) {
    Object.assign(this, parts);
  }

  get key() {
    return this.keyBytes && text(this.keyBytes);
  }

  get value() {
    try {
      return this.valueBytes ? JSON.parse(text(this.valueBytes)) : undefined;
    } catch {
      return undefined;
    }
  }
}

class Reader {
  constructor(bytes) {
    this.bytes = bytes;
    this.view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
    this.at = 0;
    if (this.u8() !== LAYOUT_VERSION) throw new Error('another layout version than the module declared');
  }

  u8() { return this.view.getUint8(this.at++); }
  u16() { return this.view.getUint16((this.at += 2) - 2, true); }
  u32() { return this.view.getUint32((this.at += 4) - 4, true); }
  i32() { return this.view.getInt32((this.at += 4) - 4, true); }
  i64() { return Number(this.view.getBigInt64((this.at += 8) - 8, true)); }
  u64() { return this.view.getBigUint64((this.at += 8) - 8, true); }

  take(length) {
    if (this.at + length > this.bytes.length) throw new Error('a layout is too short');
    return this.bytes.subarray(this.at, (this.at += length));
  }

  nullable(length = this.i32()) { return length < 0 ? null : this.take(length); }
  text(length = this.u32()) { return text(this.take(length)); }
  list(count, item) { return Array.from({ length: count }, () => item()); }
  call() { return { timeMs: this.i64(), seed: this.u64() }; }

  // Reads a zig-zag varint. It is exact up to 2^53.
  varint() {
    let number = 0;
    for (let unit = 1; ; unit *= 128) {
      const byte = this.u8();
      number += (byte & 0x7f) * unit;
      if (byte < 0x80) return number % 2 ? -(number + 1) / 2 : number / 2;
    }
  }
}

function readKeys(bytes) {
  const reader = new Reader(bytes);
  const parts = reader.u8();
  const [topicLength, count] = [reader.u16(), reader.u32()];
  const call = reader.call();
  const topic = reader.text(topicLength);
  const records = reader.list(count, () => new Rec({
    topic,
    timestamp: parts & 8 ? reader.i64() : undefined,
    keyBytes: parts & 1 ? reader.nullable() : null,
    valueBytes: parts & 2 ? reader.nullable() : null,
    headers: parts & 4 ? reader.list(reader.u32(), () => [reader.text(), reader.nullable()]) : [],
  }));
  return { records, call };
}

function readBatch(bytes) {
  const reader = new Reader(bytes);
  reader.take(3);
  const sections = reader.u32();
  reader.call();
  return reader.list(sections, () => readSection(reader)).flat();
}

function readSection(reader) {
  const [base, baseTimestamp] = [Number(reader.u64()), reader.i64()];
  const [partition, count] = [reader.u32(), reader.u32()];
  reader.u32();
  const appendTime = reader.u8() === 1;
  reader.u8();
  const topicLength = reader.u16();
  reader.take(8);
  const topic = reader.text(topicLength);
  return reader.list(count, () => {
    const end = reader.varint() + reader.at;
    reader.u8();
    const [timestampDelta, offsetDelta] = [reader.varint(), reader.varint()];
    const record = new Rec({
      topic,
      partition,
      offset: base + offsetDelta,
      timestamp: baseTimestamp + (appendTime ? 0 : timestampDelta),
      keyBytes: reader.nullable(reader.varint()),
      valueBytes: reader.nullable(reader.varint()),
      headers: reader.list(reader.varint(), () => [reader.text(reader.varint()), reader.nullable(reader.varint())]),
    });
    reader.at = end;
    return record;
  });
}

function readGroups(bytes) {
  const reader = new Reader(bytes);
  reader.take(3);
  const count = reader.u32();
  const call = reader.call();
  return reader.list(count, () => {
    const windowed = reader.u8() === 1;
    return {
      call,
      key: reader.text(),
      window: windowed ? { startMs: reader.i64(), endMs: reader.i64() } : null,
      accumulators: reader.list(reader.u32(), () => reader.take(reader.u32())),
      places: reader.list(reader.u32(), () => reader.u32()),
    };
  });
}

// Writes each answer as JSON. Undefined becomes null, which means that the group has no row.
function writeAnswers(answers) {
  const parts = answers.map((answer) => (answer === undefined ? null : utf8(JSON.stringify(answer))));
  const bytes = new Uint8Array(parts.reduce((size, part) => size + 4 + (part?.length ?? 0), 8));
  const view = new DataView(bytes.buffer);
  bytes[0] = LAYOUT_VERSION;
  view.setUint32(4, parts.length, true);
  let at = 8;
  for (const part of parts) {
    view.setInt32(at, part?.length ?? -1, true);
    at += 4;
    if (part) bytes.set(part, at);
    at += part?.length ?? 0;
  }
  return bytes;
}
