// For modules in JavaScript: copy the files levada*.js beside yours. Each function here creates the exports of one world from plain
// functions, and reads and writes the contract's byte layouts (plugins/wit/0.1.0/layouts.md) for you.
//
//     import { filter } from './levada.js';
//     export const { module, transformJson } = filter({
//       keep: (record, config) => record.value?.magnitude >= config.at_least,
//     });
//
// All functions have these options:
// - `fields`: the parts of a record that the function gets: 'key', 'value', 'headers', 'timestamp', 'place'; and 'text' or 'bytes' for
//   values that need not be JSON. It also gets those that levada-parts.js finds in it. The default is all that it may read.
// - `configSchema`: a JSON Schema for the config, as an object
// - `init`: gets the config, and returns the `config` of the other functions. If it throws, the user who sent the config gets the
//   message, with its line.
//
// `call.timeMs` and `call.seed` (a BigInt) are the clock and the random seed of a call. `Date.now()` uses that clock, and
// `Math.random()` the seed of the record.
//
// A value arrives and returns unchanged, or the call fails: see levada-values.js. So an integer is a BigInt if a Number would round it.
//
// `console.log`, `debug`, `info`, `warn` and `error` write to the module's log (`levada module logs NAME`), and so does `log` below.

import { findHeaderMistake, findReads, mentions, script, warn, warnings } from './levada-parts.js';
import {
  BINARY_KEY, binaryHeader, checkedAssignment, checkedPartition, chooseBarePrototype, eventsFromJson, fromJson, hasPart, isKept, kindOf,
  losesTombstone, Misfit, reactionJson, Reason, resultJson, stateFromJson, stateJson, storedState, unshared, verdictJson,
} from './levada-values.js';

const LAYOUT_VERSION = 1;
const UNSUPPORTED = { tag: 'unsupported' };
// The field for each member of a record: in the JSON form, and in a layout, whose keys and values are bytes.
const JSON_FIELDS = {
  __proto__: null, key: 'key', value: 'value', headers: 'headers', timestamp: 'timestamp', topic: 'place', partition: 'place',
  offset: 'place', text: 'text', keyBytes: 'bytes', valueBytes: 'bytes', textHeaders: 'headers',
};
const LAYOUT_FIELDS = { __proto__: null, ...JSON_FIELDS, text: 'value', keyBytes: 'key', valueBytes: 'value' };
const ALL_FIELDS = ['key', 'value', 'headers', 'timestamp', 'place'];
// The members that a copy of an aggregator's record has.
const COPIED_MEMBERS = ['key', 'value', 'headers', 'timestamp', 'topic', 'partition', 'offset'];
const EVENT_MEMBERS = ['key', 'time', 'state', 'timer', 'source', 'record'];
const COMMON_OPTIONS = ['fields', 'configSchema', 'init'];
const STATE_OPTIONS = ['stateVersion', 'migrate'];
// Code that may change an object.
const CHANGE = /\bdelete\b|(?:\.[\w$]+|\])\s*(?:[-+*/%|&?]*=(?![=>])|\+\+|--)|\.(?:push|pop|shift|unshift|splice|sort|reverse|assign)\(/;
// The parts that the broker copies from the input, and the emitted records that equal a record that passes.
const COPIED_PARTS = ['key', 'value', 'headers', 'timestamp'];
const PASSED = [{}];
// The members of an aggregator's record for each field besides the value.
const RECORD_PARTS = {
  key: ['keyBytes'], headers: ['headers'], timestamp: ['timestamp'], place: ['topic', 'partition', 'offset'],
  text: ['text'], bytes: ['keyBytes', 'valueBytes'],
};
// The fields that the contract does not have, each with those from which it is made.
const RAW_FIELDS = { text: ['value'], bytes: ['key', 'value'] };

// An instance looks for an author's mistakes in so many records.
const CHECKED_RECORDS = 2000;
// A check of `load` and `save` counts at least so many records for each group, and one for so many characters of its accumulator. So a
// call checks a large accumulator only once, for which the time limit allows.
const [CHECKED_GROUP_RECORDS_MIN, CHECKED_RECORD_LENGTH] = [125, 16];
// A `save` may lose data only when an accumulator has grown. So further checks follow ever more rarely: after so many groups, and this
// share of all groups so far. Each waits for an accumulator with this share of the greatest length so far.
const [UNCHECKED_GROUPS_MIN, UNCHECKED_GROUPS_SHARE, CHECKED_LENGTH_SHARE] = [16, 1 / 4, 3 / 4];
const KNOWN_STACKS_MAX = 100;
const MISSING_GLOBALS = {
  'ReferenceError: Intl is not defined': 'a module has no locales and no time zones; use the methods for UTC, or FORMAT_TIMESTAMP in SQL',
  'ReferenceError: Buffer is not defined': "use a Uint8Array, or add the package buffer with esbuild's option --inject",
};
const LOST_TOMBSTONE = 'the state has a tombstone as a record without a value, which gets the value of another record if it is emitted ' +
  'later; store { value: record.value, tombstone: record.value === undefined }';

// The functions of the broker. Tests in Node.js do not have them, and use its console instead.
const host = await import('levada:plugin/host@0.1.0').catch(() => undefined);
const hostRecords = await import('levada:contract/records@0.2.0').catch(() => undefined);

// Lines that were written while the module was built, when the host cannot be called yet; `init` writes them.
let early = [];
// Whether the SDK repeats functions of the module, whose lines and counts the broker has already.
let isRepeating = false;

// Writes to the module's log. The level is 'debug', 'info', 'warn' or 'error'.
export function log(level, message) {
  if (isRepeating) return;
  if (!host) console[level](message);
  else if (early) early.push([level, String(message)]);
  else host.log(level, String(message).toWellFormed());
}

// Adds to one of the module's counters, which its statistics show.
export function counter(name, delta = 1) {
  if (isRepeating || !host) return;
  // componentize-qjs takes a u64 only as a BigInt, and wraps one that is out of range.
  const whole = Math.trunc(Number(delta)) || 0;
  if (whole < 0 || whole >= 2 ** 64) throw new RangeError(`invalid delta ${delta} for the counter ${name}: expected 0 to 2^64 - 1`);
  host.counter(name, BigInt(whole));
}

// QuickJS has no console.
globalThis.console ??= Object.fromEntries(
  Object.entries({ log: 'info', debug: 'debug', info: 'info', warn: 'warn', error: 'error' }).map(([name, level]) =>
    [name, (...values) => log(level, values.map(shown).join(' '))]),
);

// The state of QuickJS's own generator is a part of the built module, so each instance would return the same numbers. During a call,
// this has the seed and the inputs, and from the first number on the state of sfc32 (Chris Doty-Humphrey, PractRand).
let generator;
// The index of the record or event that the module works on.
let current;
const ownRandom = Math.random;
Math.random = () => {
  if (!generator) return ownRandom();
  if (hostRecords && generator.index !== current) generator = { index: current, inputs: [hostRecords.seed(current)] };
  const state = generator.state ??= seededState(generator.inputs);
  return ((nextWord(state) >>> 5) * 2 ** 26 + (nextWord(state) >>> 6)) / 2 ** 53;
};

// Calls without records can have the same seed, so a sample of their input tells them apart. A layout has the seed in its head.
function seededState(inputs) {
  const state = new Int32Array([0x243f6a88, 0x13198a2e, 0x299f31d0, 1]);
  for (const input of inputs) {
    const step = (input.length >> 8) + 1;
    state[0] ^= input.length;
    for (let at = 0; at < input.length; at += at < 64 ? 1 : step) {
      nextWord(state);
      state[0] ^= typeof input === 'string' ? input.charCodeAt(at) : input[at];
    }
  }
  for (let round = 0; round < 15; round++) nextWord(state);
  return state;
}

function nextWord(state) {
  const word = (state[0] + state[1] + state[3]++) | 0;
  state[0] = state[1] ^ (state[1] >>> 9);
  state[1] = state[2] + (state[2] << 3);
  state[2] = ((state[2] << 21) | (state[2] >>> 11)) + word;
  return word;
}

function shown(value) {
  if (typeof value !== 'object') return String(value);
  if (value instanceof Error) return failure(value);
  try {
    return JSON.stringify(value, printable.bind(null, new Map())) ?? String(value);
  } catch {
    // Such as an object that contains itself.
    return String(value);
  }
}

/**
 * Replaces the values that JSON would print as `{}` or `null`.
 * @param {Map<unknown, unknown[]>} arrays one for each collection, so that JSON notices a collection that contains itself
 * @param {string} _name
 * @param {unknown} value
 */
function printable(arrays, _name, value) {
  if (value instanceof Map || value instanceof Set) {
    if (!arrays.has(value)) arrays.set(value, [...value]);
    return arrays.get(value);
  }
  return typeof value === 'number' && !isFinite(value) ? String(value) : value;
}

// Keeps or drops records. `keep(record, config, call)` returns true or false. A record has `key`, `value` (undefined in a tombstone),
// `headers`, `timestamp`, `topic`, `partition`, `offset`, the value as `text`, and `keyBytes` and `valueBytes`. If the function reads
// text or bytes, `value` is also undefined if it is not JSON.
export function filter(options) {
  // A missing field gives undefined too, which drops the record. So only the text shows a forgotten `return`.
  const lacksReturn = /}$/.test(options.keep) && !/\breturn\b|\[native code\]/.test(options.keep);
  return transformModule(options, 'keep', (records, config, call, checkUnchanged) => {
    const kept = [];
    for (let index = 0; index < records.length; index++) {
      try {
        const result = options.keep(records[current = index], config, call);
        if (result && (result === true || isKept(result, options.keep))) {
          kept.push(index);
          checkUnchanged?.(index, PASSED);
        } else if (lacksReturn && result === undefined) {
          throw new Misfit(result, 'expected true or false, but the function has no return');
        }
      } catch (error) {
        failRecord(error, 'keep', options);
      }
    }
    return { tag: 'keep', val: new Uint32Array(kept) };
  });
}

// Passes, drops, changes or rejects records. `transform(record, config, call)` returns 'pass', 'drop', { reject: 'reason' } or
// { emit: [{ key, value, headers, timestamp, tombstone }, …] }. Emitted records replace the original one, and copy the parts that they
// do not have from it. `text` or `valueBytes` can replace `value`, and `keyBytes` can replace `key`. `to` names an output of the step.
export function transform(options) {
  return transformModule(options, 'transform', (records, config, call, checkUnchanged) => {
    const verdicts = [];
    for (let index = 0; index < records.length; index++) {
      const record = records[current = index];
      try {
        const verdict = options.transform(record, config, call);
        verdicts[index] = verdictJson(verdict, record, isTombstone);
        checkUnchanged?.(index, verdict === 'pass' ? PASSED : verdict.emit);
      } catch (error) {
        failRecord(error, 'transform', options);
        verdicts[index] = '"drop"';
      }
    }
    return { tag: 'each', val: `[${verdicts.join()}]` };
  });
}

// Chooses the partition of a record. `partition(record, partitionCount, config, call)` returns a number from 0 to below the count. A
// record has `topic`, `key` (text or null), `value` (parsed JSON, else undefined), `keyBytes`, `valueBytes`, `timestamp`, and
// `headers` with values as bytes, or `textHeaders`. The broker's own partitioner uses `murmur2` below.
export function partitioner(options) {
  const reads = findReads(options.partition);
  const fields = fieldsOf(options, reads.isOpen ? ['key', 'value', 'headers', 'timestamp'] : ['key'], LAYOUT_FIELDS, reads);
  const { module, run } = createModule(options, fields, ['partition']);
  warnOfHeaderMistake(options.partition, reads, 'bytes');
  const declared = module.describe().fields;
  const missing = ['keyBytes', 'valueBytes', 'headers', 'timestamp'].filter((name) => !declared[LAYOUT_FIELDS[name]]);
  const members = Object.create(unknownMembers('record', reads, []), Object.getOwnPropertyDescriptors(KeyRecord));
  const Record = withGetters(members, missing, (name) => unnamedPart(LAYOUT_FIELDS[name]));
  const copied = reads.isOpen && ownMembers(['key', 'value'].filter((name) => declared[name]));
  const partition = (keys, count) => {
    try {
      const { records, call } = readKeys(keys, Record);
      if (copied) for (const record of records) Object.defineProperties(record, copied);
      return new Uint32Array(run('partition', (config) =>
        records.map((record, index) => {
          current = index;
          try {
            return checkedPartition(options.partition(record, count, config, call), count);
          } catch (error) {
            failRecord(error, 'partition', options);
            return 0;
          }
        }), keys));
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
  const { module, run } = createModule(options, options.fields ?? [], ['assign']);
  const assign = (input) => run('assign', (config) => checkedAssignment(options.assign(withLagsAsNumbers(input), config)));
  return { module, assignor: { assign } };
}

/**
 * componentize-qjs passes a u64 as a BigInt, but the SDK's types promise a Number.
 * @param {{ topics?: { partitions?: { lag?: bigint | number | null }[] }[] }} input a unit test may omit any part
 */
function withLagsAsNumbers(input) {
  for (const topic of input?.topics ?? []) {
    for (const partition of topic.partitions ?? []) if (typeof partition.lag === 'bigint') partition.lag = Number(partition.lag);
  }
  return input;
}

// Computes values from groups of records. `zero(config)` returns an empty accumulator, any JSON. `add(accumulator, record, group, config)`
// returns the accumulator after the record. `value(accumulator, group, config)` returns any JSON, or undefined if the group has no row.
// Optional: `merge(accumulator, later, config)`, `remove(accumulator, record, group, config)`,
// `migrate(fromVersion, accumulator, config)`, `stateVersion`. A group has `key` and `window` ({ startMs, endMs } or null).
// Only `value` gets the window, because one accumulator may belong to several windows.
//
// With `load(stored, config)` and `save(accumulator, config)`, an accumulator may be any object. `save` makes JSON of it at the end of
// a call, and `load` makes it again from that JSON. Only `migrate` gets and returns the JSON.
export function aggregator(options) {
  // With values, a batch has all parts.
  const { fields = ['value'] } = options;
  const reads = [options.add, options.remove].map((step) => findReads(step, 1));
  const readsMore = reads.some(({ names, isOpen }) => isOpen || [...names].some((name) => !fields.includes(LAYOUT_FIELDS[name])));
  if (options.fields && reads.some(({ isCopied }) => isCopied)) warnOfPartialCopy(fields, ALL_FIELDS);
  const readsPlace = reads.some(({ names, isOpen }) => (isOpen && !options.fields) || RECORD_PARTS.place.some((name) => names.has(name)));
  const declared = [...fields, ...(readsMore ? ['value'] : []), ...(readsPlace ? ['place'] : [])];
  const ownOptions = ['zero', 'add', 'value', 'merge', 'remove', 'load', 'save', ...STATE_OPTIONS];
  const { module, run } = createModule(options, declared, ownOptions);
  [options.add, options.remove].forEach((step, at) => warnOfHeaderMistake(step, reads[at], 'bytes'));
  const [add, remove] = [options.add, options.remove].map((step, at) => step && withWholeArguments(step, options.fields, reads[at]));
  const allReads = { names: new Set(reads.flatMap(({ names }) => [...names])), isOpen: reads.some(({ isOpen }) => isOpen) };
  const unknown = unknownMembers('record', allReads, []);
  const form = accumulatorForm(options);
  const value = (stored, group, config) => options.value(form.load(stored, config), group.toWhole(), config);
  const rowOf = options.value?.length === 1 && !form.keepsObjects ? options.value.bind(options) : value;
  const merged = (parts, _, config) => parts.reduce((all, later) => {
    const accumulator = options.merge(form.load(all, config), form.load(later, config), config);
    return form.keepsObjects ? stateFromJson(form.json(accumulator, config)) : storedState(accumulator, 'accumulator');
  });
  const converted = (name, bytes, convert) =>
    run(name, (config) => writeAnswers(answerGroups(readGroups(bytes), convert, accumulatorJson, config, name === 'merge')), bytes);
  const folded = (name, step, bytes, batch, eachRecord) =>
    run(name, (config) =>
      writeAnswers(foldGroups(readGroups(bytes), readBatch(batch, unknown), { name, step, form, config, eachRecord })), bytes, batch);
  const functions = {
    fold: (bytes, batch, eachRecord) => folded('add', add, bytes, batch, eachRecord),
    result: (bytes) => run('value', (config) => writeAnswers(answerGroups(readGroups(bytes), rowOf, rowJson, config)), bytes),
    // With a call without groups, the broker asks whether the module can merge.
    merge: (bytes) => (options.merge ? converted('merge', bytes, merged) : run('merge', unsupported)),
    subtract: (bytes, batch) => folded('remove', remove ?? unsupported, bytes, batch, false),
    migrate: (fromVersion, bytes) => converted('migrate', bytes, (accumulator, _, config) =>
      fromVersion === (options.stateVersion ?? 0) ? accumulator : (options.migrate ?? unsupported)(fromVersion, accumulator, config)),
    // Those of the interface `aggregator-json`, which are about twice as fast.
    foldJson: (bytes, batch, eachRecord, accumulators, values) => run('add', (config) => {
      const fold = { name: 'add', step: add, form, config, eachRecord };
      return foldGroups(readGroups(bytes, accumulators), readBatch(batch, unknown, values), fold).join('\n');
    }, bytes, batch),
    resultJson: (bytes, accumulators) =>
      run('value', (config) => answerGroups(readGroups(bytes, accumulators), rowOf, rowJson, config).join('\n'), bytes),
  };
  return { module, aggregator: functions, aggregatorJson: functions };
}

// Keeps a state and a timer for each key. `handle(event, config, call)` returns { state, timer, emit }, or nothing to change nothing.
// - An event has `key`, `time`, and `state` and `timer` if the key has them. The event of a record also has `source`, and `record` as
//   in `filter`. The event of a timer has neither.
// - `state` is any JSON, so no Map and no Date. `timer` is a Date, or milliseconds since 1970, which are rounded up. For both, undefined
//   keeps what the key has, and null removes it.
// - `emit` is a list of records as in `transform`, so {} passes the record. `to` in a record names an output other than the sink.
// Optional: `migrate(fromVersion, state, config)`, `stateVersion`.
export function stateful(options) {
  const reads = findReads(options.handle, 0, 'record');
  const fields = fieldsOf(options, reads.isOpen ? openFields(options.handle, reads, ['key', 'headers']) : ['value'], JSON_FIELDS, reads);
  if (fields.some(isRawField)) onlyJson();
  const { module, run } = createModule(options, fields, ['handle', ...STATE_OPTIONS]);
  const Record = recordPrototype(fields, reads, (name) => (isRawField(JSON_FIELDS[name]) ? onlyJson() : undefined));
  const eventReads = findReads(options.handle);
  const Event = [...eventReads.names].some((name) => !EVENT_MEMBERS.includes(name)) && unknownMembers('event', eventReads, EVENT_MEMBERS);
  warnOfHeaderMistake(options.handle, reads, 'text');
  const readsValue = fields.includes('value');
  const lacksValue = (record) => readsValue && !Object.hasOwn(record, 'value');
  const checkedParts = changeableParts(fields, reads);
  let eventsToCheck = reads.isOpen || CHANGE.test(options.handle) ? CHECKED_RECORDS : 0;
  let tombstonesToCheck = readsValue ? CHECKED_RECORDS : 0;
  const handle = (json, timeMs, seed) =>
    run('handle', (config) => {
      const call = callOf(timeMs, seed);
      const events = eventsFromJson(json);
      const reactions = [];
      const readStored = () => recordsOf(eventsFromJson(json));
      const checkUnchanged = eventsToCheck > 0 ? changeCheck(readStored, recordsOf(events), checkedParts, options.handle) : undefined;
      if (checkUnchanged) eventsToCheck -= events.length;
      for (let index = 0; index < events.length; index++) {
        const event = events[current = index];
        const { record } = event;
        if (record?.unreadable) markUnreadable(record);
        if (Record && record) Object.setPrototypeOf(record, Record);
        if (Event) Object.setPrototypeOf(event, Event);
        const reaction = options.handle(event, config, call);
        reactions[index] = reactionJson(reaction, record, lacksValue);
        if (!record) continue;
        checkUnchanged?.(index, reaction?.emit);
        if (tombstonesToCheck > 0 && record.value === undefined) {
          tombstonesToCheck--;
          if (losesTombstone(reaction?.state, record)) warn(failure(LOST_TOMBSTONE, options.handle));
        }
      }
      return `[${reactions.join()}]`;
    }, String(seed), json);
  const migrate = (fromVersion, json) =>
    run('migrate', (config) => {
      if (fromVersion === (options.stateVersion ?? 0)) return json;
      if (!options.migrate) unsupported();
      const states = stateFromJson(json).map((old) => {
        const state = options.migrate(fromVersion, old, config);
        if (state === undefined || state === null) throw new Misfit(state, 'expected the new state');
        return stateJson(state, 'state');
      });
      return `[${states.join()}]`;
    }, json);
  return { module, stateful: { handle, migrate } };
}

/** @param {{ record?: object }[]} events */
function recordsOf(events) {
  return events.map(({ record }) => record);
}

// The 32-bit MurmurHash2 of Kafka's clients, for bytes or a text. They choose this partition for a key:
// (murmur2(key) & 0x7fffffff) % partitionCount.
export function murmur2(key) {
  const bytes = typeof key === 'string' ? utf8(key) : key;
  if (!(bytes instanceof Uint8Array) && !(Array.isArray(bytes) && bytes.every((byte) => (byte & 0xff) === byte))) {
    throw new TypeError(`murmur2 needs a text or a Uint8Array, but got ${kindOf(key)}; for a number, write murmur2(String(id))`);
  }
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

// The fields that a module names, or else the usual ones; and those that its function certainly reads.
function fieldsOf({ fields }, usual, fieldOf, { names, isCopied }) {
  if (fields && isCopied) warnOfPartialCopy(fields, usual);
  return [...new Set([...(fields ?? usual), ...[...names].flatMap((name) => fieldOf[name] ?? [])])];
}

/**
 * @param {string[]} fields those that the module names
 * @param {string[]} all
 */
function warnOfPartialCopy(fields, all) {
  if (all.every((field) => fields.includes(field))) return;
  warn(`a copy of a record has only the parts that the option fields names (${fields.join(', ')}); for all parts, remove that option`);
}

/**
 * @param {Function} reader
 * @param {{ names: Set<string>, isOpen: boolean }} reads
 * @param {'text' | 'bytes'} form of the values in `headers`
 */
function warnOfHeaderMistake(reader, reads, form) {
  const mistake = findHeaderMistake(reader, reads, 'headers', form) ?? findHeaderMistake(reader, reads, 'textHeaders', 'text');
  if (mistake) warn(failure(`${mistake}; write new Map(textHeaders).get(name)`, reader));
}

/**
 * Returns the fields of an open function in the JSON form. Only a script gets keys and headers that are not UTF-8. For a built module,
 * the broker fails such a record, so the module asks for these `risky` parts only if it seems to use them.
 * @param {Function} reader
 * @param {{ isCopied: boolean }} reads
 * @param {string[]} risky
 * @returns {string[]}
 */
function openFields(reader, { isCopied }, risky) {
  return ALL_FIELDS.filter((field) => script.exceptions || isCopied || !risky.includes(field) || mentions(reader, field));
}

// A prototype for records in the JSON form, or undefined if they need none. It has a getter for each member that the fields lack, which
// fails unless `read` returns a list with that member.
function recordPrototype(fields, reads, read) {
  if (!reads.isOpen && [...reads.names].every((name) => name in JSON_FIELDS && name !== 'textHeaders')) return undefined;
  const members = {
    __proto__: unknownMembers('record', reads, Object.keys(JSON_FIELDS)),
    get textHeaders() { return this.headers; },
  };
  // An emitted copy must not list it.
  Object.defineProperty(members, 'textHeaders', { enumerable: false });
  const missing = Object.keys(JSON_FIELDS).filter((name) => !fields.includes(JSON_FIELDS[name]));
  return withGetters(members, missing, (name) => (read(name) ?? unnamedPart(JSON_FIELDS[name]))[0]);
}

/**
 * Returns the end of a prototype chain, which warns when a function reads a member that does not exist. Libraries probe for members, so
 * it warns only of those that the function's text has, or the value of the record.
 * @param {'record' | 'event'} subject
 * @param {{ names: Set<string> }} reads
 * @param {string[]} optional members that may be absent
 * @returns {object}
 */
function unknownMembers(subject, { names }, optional) {
  const settled = new Set(optional);
  return new Proxy({}, {
    get(target, name, receiver) {
      if (typeof name !== 'string' || name in target || settled.has(name)) return Reflect.get(target, name, receiver);
      if (subject === 'event' && !names.has(name)) return undefined;
      const value = unlessInvalid((record) => record.value, subject === 'record' ? receiver : receiver.record);
      const isInValue = typeof value === 'object' && value !== null && Object.hasOwn(value, name);
      if (!names.has(name) && !isInValue) return undefined;
      settled.add(name);
      const members = subject === 'record' ? COPIED_MEMBERS : EVENT_MEMBERS;
      const similar = isInValue ? undefined : members.find((member) => differsByOneEdit(name, member));
      const meant = similar ?? (subject === 'record' ? `value.${name}` : name in JSON_FIELDS ? `record.${name}` : `record.value.${name}`);
      warn(failure(new Error(`the ${subject} has no member ${name}, so it is always undefined; did you mean ${meant}?`)));
      return undefined;
    },
  });
}

/**
 * Whether one character is added, missing or replaced, or two neighbours are swapped.
 * @param {string} name
 * @param {string} other
 */
function differsByOneEdit(name, other) {
  let at = 0;
  while (at < name.length && name[at] === other[at]) at++;
  const isSwapped = name[at] === other[at + 1] && name[at + 1] === other[at];
  const skipped = isSwapped ? [[2, 2], [1, 0], [0, 1]] : [[1, 1], [1, 0], [0, 1]];
  return skipped.some(([inName, inOther]) => name.slice(at + inName) === other.slice(at + inOther));
}

/**
 * Gives a record in the JSON form the parts that JSON cannot hold. They fail the record only when the module uses them.
 * @param {Record<string, any>} record
 */
function markUnreadable(record) {
  const { unreadable } = record;
  delete record.unreadable;
  if (unreadable.includes('key')) record.key = BINARY_KEY;
  if (unreadable.includes('headers')) {
    for (const header of record.headers) if (header[1]?.base64) header[1] = binaryHeader(header[1].base64);
  }
  if (unreadable.includes('value')) {
    Object.defineProperty(record, 'value', ownMember('value', () => {
      throw new Error("the value of the record is not valid JSON; to read such values, add 'text' or 'bytes' to the module's fields");
    }));
  }
}

/**
 * A copy of a record leaves out the getters of its prototype. Returns the descriptors that repeat these in the record itself.
 * @param {string[]} names
 * @returns {PropertyDescriptorMap}
 */
function ownMembers(names) {
  return Object.fromEntries(names.map((name) => [name, ownMember(name, function get() {
    return Reflect.get(Object.getPrototypeOf(this), name, this);
  })]));
}

/**
 * @param {string} name
 * @param {() => unknown} get
 * @returns {PropertyDescriptor}
 */
function ownMember(name, get) {
  return {
    get,
    set(part) {
      setPart(this, name, part);
    },
    enumerable: true,
    configurable: true,
  };
}

function withGetters(prototype, names, read) {
  for (const name of names) {
    Object.defineProperty(prototype, name, {
      configurable: true,
      get: () => read(name),
      set(part) {
        setPart(this, name, part);
      },
    });
  }
  return prototype;
}

function setPart(record, name, value) {
  Object.defineProperty(record, name, { value, enumerable: true, writable: true, configurable: true });
  return value;
}

function unnamedPart(field) {
  throw new Error(`the record lacks a part that the module reads: add '${field}' to its fields, as in fields: ['value', '${field}']`);
}

function onlyJson() {
  throw new Error('a stateful module reads only JSON; read text or bytes in a transform before it');
}

// Records and groups read their parts only on demand, so `{ ...record }` would copy none. A step that takes the group, that is open, or
// whose module declares more than the value, gets objects that have their parts.
function withWholeArguments(step, fields, { isOpen }) {
  const parts = (fields ?? []).flatMap((field) => RECORD_PARTS[field] ?? []);
  if (parts.length === 0 && step.length === 2 && !isOpen) return step;
  const members = fields ? ownMembers(fields.filter((field) => field === 'value')) : { ...ownMembers(COPIED_MEMBERS), ...STORABLE_RECORD };
  return (accumulator, record, group, config) => {
    if (isOpen) {
      const { indexInCall } = record;
      const parsed = Object.getOwnPropertyDescriptor(record, 'value');
      record = Object.create(Object.getPrototypeOf(record), members);
      Object.defineProperty(record, 'indexInCall', { value: indexInCall });
      if (parsed) Object.defineProperty(record, 'value', parsed);
    }
    for (const part of parts) setPart(record, part, record[part]);
    return step(accumulator, record, step.length === 2 ? group : group.toWhole(), config);
  };
}

// With these members, a record and its copies can be a part of a state. The bytes of a header come back as a text, or as numbers.
const STORABLE_RECORD = {
  toJSON: { value: undefined },
  headers: ownMember('headers', function get() {
    const headers = Reflect.get(Object.getPrototypeOf(this), 'headers', this);
    for (const [, bytes] of headers) {
      if (bytes) Object.defineProperty(bytes, 'toJSON', { value: () => unlessInvalid(text, bytes) ?? [...bytes] });
    }
    return headers;
  }),
};

/**
 * Returns how an aggregator's accumulators become JSON, and come back.
 * @param {Record<string, any>} options
 */
function accumulatorForm(options) {
  const [hasLoad, hasSave] = [options.load, options.save].map((option) => typeof option === 'function');
  if (hasLoad !== hasSave) warn(`${hasLoad ? 'load' : 'save'} is not called: an aggregator needs both load and save, or neither`);
  if (!hasLoad || !hasSave) return { options, keepsObjects: false, load: (stored) => stored, json: accumulatorJson };
  return {
    options,
    keepsObjects: true,
    isCheckDue: checkSchedule(),
    load(stored, config) {
      const accumulator = options.load(stored, config);
      if (accumulator === undefined) throw new Reason(reasonOf(new Misfit(accumulator, 'expected the accumulator'), 'load', options));
      return accumulator;
    },
    json(accumulator, config) {
      try {
        return accumulatorJson(options.save(accumulator, config));
      } catch (error) {
        throw new Reason(reasonOf(error, 'save', options));
      }
    },
  };
}

/**
 * Returns a function that gets each group of an instance, and decides whether to check `load` and `save` with it.
 * @returns {(recordCount: number, savedLength: number) => boolean}
 */
function checkSchedule() {
  let recordsToCheck = CHECKED_RECORDS;
  let groups = 0;
  let nextGroup = 0;
  let lengthMax = 0;
  return (recordCount, savedLength) => {
    groups++;
    if (savedLength > lengthMax) lengthMax = savedLength;
    if (recordsToCheck <= 0 && (groups <= nextGroup || savedLength < CHECKED_LENGTH_SHARE * lengthMax)) return false;
    recordsToCheck -= Math.max(recordCount, CHECKED_GROUP_RECORDS_MIN, savedLength / CHECKED_RECORD_LENGTH);
    nextGroup = groups + UNCHECKED_GROUPS_MIN + UNCHECKED_GROUPS_SHARE * groups;
    return true;
  };
}

/**
 * Calls functions of the module a second time, with the same random numbers, and without its log and its counters.
 * @template T
 * @param {() => T} call
 * @returns {T}
 */
function repeat(call) {
  const own = generator;
  generator = { inputs: own.inputs };
  isRepeating = true;
  try {
    return call();
  } finally {
    generator = own;
    isRepeating = false;
  }
}

/**
 * Fails the current record. If the broker takes no exceptions, that fails the call, and the broker searches for the record.
 * @param {unknown} error
 * @param {string} name of the function that has thrown
 * @param {Record<string, any>} options
 */
function failRecord(error, name, options) {
  // Without memory, QuickJS throws an InternalError, or null.
  if (!script.exceptions || error === UNSUPPORTED || error === null || error?.name === 'InternalError') throw error;
  script.exceptions.push([current, reasonOf(error, name, options)]);
}

/**
 * @param {unknown} error
 * @param {string} name of the function that has thrown
 * @param {Record<string, any>} options
 * @returns {string}
 */
function reasonOf(error, name, options) {
  if (error instanceof Reason) return error.text;
  return failure(error instanceof Misfit ? error.describe(name) : error, options[name]);
}

function unsupported() {
  throw UNSUPPORTED;
}

function callOf(timeMs, seed) {
  return {
    timeMs: Number(timeMs),
    get seed() {
      if (!hostRecords) return BigInt(seed);
      // componentize-qjs passes a u32 as a signed number.
      const [low, high] = hostRecords.seed(current);
      return (BigInt(high >>> 0) << 32n) | BigInt(low >>> 0);
    },
  };
}

function isRawField(field) {
  return field in RAW_FIELDS;
}

function transformModule(options, name, judge) {
  const reads = findReads(options[name]);
  const fields = fieldsOf(options, reads.isOpen ? openFields(options[name], reads, ['headers']) : [], JSON_FIELDS, reads);
  const isRaw = fields.some(isRawField);
  // In a built module, a key that is not UTF-8 fails its record if the module declares keys, even if the function only passes it on.
  const asksForKeys = hostRecords && !script.exceptions && fields.includes('key') && !options.fields?.includes('key');
  const Record = recordPrototype(fields, reads, (part) => hostRecords && LATE_PARTS[part]?.());
  // The broker accepts any value if the module declares none.
  const isDeclared = (field) => !isRawField(field) && !(isRaw && field === 'value') && !(asksForKeys && field === 'key');
  const declared = fields.filter(isDeclared);
  const { module, run } = createModule(options, declared, [name]);
  warnOfHeaderMistake(options[name], reads, 'text');
  const checkedParts = changeableParts(declared, reads);
  let recordsToCheck = !isRaw && (reads.isOpen || CHANGE.test(options[name])) ? CHECKED_RECORDS : 0;
  const transformJson = (json, timeMs, seed) =>
    run(name, (config) => {
      const records = fromJson(json);
      // Only a broker that takes exceptions sends such records.
      if (script.exceptions) {
        for (let index = 0; index < records.length; index++) if (records[index].unreadable) markUnreadable(records[index]);
      }
      if (isRaw) addRawParts(records, fields);
      if (asksForKeys) for (let index = 0; index < records.length; index++) records[index].key = keyOf(index);
      if (Record) for (let index = 0; index < records.length; index++) Object.setPrototypeOf(records[index], Record);
      const checkUnchanged = recordsToCheck > 0 ? changeCheck(() => fromJson(json), records, checkedParts, options[name]) : undefined;
      if (checkUnchanged) recordsToCheck -= records.length;
      return judge(records, config, callOf(timeMs, seed), checkUnchanged);
    }, String(seed), json);
  return { module, transformJson: { transformJson } };
}

/**
 * Returns the parts in which to look for changes. Each costs time, so these are only the value and those that the function names.
 * @param {string[]} fields those that the broker sends
 * @param {{ names: Set<string> }} reads
 */
function changeableParts(fields, { names }) {
  return COPIED_PARTS.filter((part) => fields.includes(part) && (part === 'value' || names.has(part)));
}

/**
 * Returns a function that warns if the module has changed a part of a record in place, and none of the emitted records has that part.
 * @param {() => Record<string, unknown>[]} readStored parses the records again
 * @param {Record<string, unknown>[]} records
 * @param {string[]} parts
 * @param {Function} origin the module's function
 * @returns {(index: number, emitted?: object[]) => void}
 */
function changeCheck(readStored, records, parts, origin) {
  let stored;
  return (index, emitted) => {
    if (!emitted?.length) return;
    for (const part of parts) {
      if (emitted.some((record) => hasPart(record, part))) continue;
      stored ??= readStored();
      if (stored[index].unreadable?.includes(part)) continue;
      const [before, after] = [stored[index], records[index]].map((record) => unlessInvalid(() => JSON.stringify(record[part]), record));
      if (before === after) continue;
      const problem = `the function has changed the ${part} of a record in place, but a part that is not emitted keeps its stored bytes`;
      warn(failure(`${problem}; to write the change, let a transform or a stateful module emit { ${part} }`, origin));
    }
  };
}

// The parts of its current record that a transform can get during the call.
const LATE_PARTS = {
  key: () => [keyOf(current)],
  keyBytes: () => [hostRecords.key(current) ?? null],
  valueBytes: () => [hostRecords.value(current) ?? null],
  text: () => [hostRecords.text(current) ?? undefined],
};

function keyOf(index) {
  return keyText(hostRecords.key(index));
}

function isTombstone(record) {
  return hostRecords ? !hostRecords.value(current) : record.value === undefined;
}

function addRawParts(records, fields) {
  if (host && !hostRecords) throw new Error("the fields 'text' and 'bytes' need a world of levada:contract@0.2.0");
  const source = hostRecords ?? partsInTest(records);
  const [hasText, hasBytes, hasValue] = ['text', 'bytes', 'value'].map((field) => fields.includes(field));
  records.forEach((record, index) => {
    const content = hasText || hasValue ? source.text(index) ?? undefined : undefined;
    if (hasText) record.text = content;
    if (hasBytes) Object.assign(record, { keyBytes: source.key(index) ?? null, valueBytes: source.value(index) ?? null });
    if (hasValue) record.value = unlessInvalid(fromJson, content);
  });
}

// A record of a unit test has `value`, `text`, or `valueBytes` as an array of numbers.
function partsInTest(records) {
  const values = records.map(({ value, text = JSON.stringify(value), valueBytes }) =>
    valueBytes ? Uint8Array.from(valueBytes) : unlessInvalid(utf8, text));
  return {
    key: (index) => unlessInvalid(utf8, records[index].key),
    value: (index) => values[index],
    text: (index) => unlessInvalid(text, values[index]),
  };
}

// Converts a part of a record. Returns undefined if the part is missing, or has another format.
function unlessInvalid(convert, part) {
  try {
    return part === undefined || part === null ? undefined : convert(part);
  } catch {
    return undefined;
  }
}

// Creates the interface `module`, and a function that runs the calls of the others. An exception becomes an error of the contract.
// That function gets the name of the option that it calls, the call, and texts and bytes from which the random numbers follow.
function createModule(options, fields, ownOptions) {
  const { configSchema, stateVersion = 0, init = (config) => config } = options;
  const waiting = Object.keys(options).find((name) => options[name]?.constructor?.name === 'AsyncFunction');
  if (waiting) throw new Error(`${waiting} is async, but a module cannot wait for anything; remove the word async`);
  warnOfUnknownOptions(options, [...ownOptions, ...COMMON_OPTIONS]);
  chooseBarePrototype(script.text ?? Object.values(options).filter((option) => typeof option === 'function').join());
  let state;
  const module = {
    describe: () => ({
      layoutVersion: LAYOUT_VERSION,
      fields: Object.fromEntries(fields.flatMap((field) => RAW_FIELDS[field] ?? field).map((field) => [field, true])),
      configSchema: configSchema && JSON.stringify(configSchema),
      stateVersion,
    }),
    init: (config) => {
      const lines = early ?? [];
      early = undefined;
      lines.forEach((line) => log(...line));
      hostRecords?.keepDigits('doubles');
      try {
        state = { config: init(fromJson(config)) };
        writeWarnings();
      } catch (error) {
        throw failure(error, init);
      }
    },
  };
  const run = (name, call, ...inputs) => {
    if (!state) throw { tag: 'failed', val: 'the module is not initialised' };
    generator = { inputs };
    current = undefined;
    try {
      const result = call(state.config);
      // The broker repeats an aggregator's call without the records that have failed.
      if (warnings.length > 0 && !(script.exceptions?.length && (name === 'add' || name === 'remove'))) writeWarnings();
      return result;
    } catch (error) {
      if (error?.tag === UNSUPPORTED.tag) throw UNSUPPORTED;
      throw { tag: 'failed', val: reasonOf(error, name, options) };
    } finally {
      generator = undefined;
    }
  };
  return { module, run };
}

/**
 * @param {Record<string, unknown>} options
 * @param {string[]} known
 */
function warnOfUnknownOptions(options, known) {
  for (const name of Object.keys(options).filter((name) => !known.includes(name))) {
    // The functions of a module may use it as a helper.
    if (Object.values(options).some((option) => typeof option === 'function' && String(option).includes(`.${name}`))) continue;
    const meant = known.find((other) => other.toLowerCase() === name.toLowerCase().replaceAll('_', ''));
    warn(`the option ${name} is unknown, and has no effect; ${meant ? `did you mean ${meant}?` : `the options are ${known.join(', ')}`}`);
  }
}

function writeWarnings() {
  for (const message of warnings.splice(0)) log('warn', message);
}

// The message of an error, and the line of the module where it was thrown. Without such a line, that on which `origin` begins.
export function failure(error, origin) {
  let text = error instanceof Error && error.name !== 'Error' ? String(error) : String(error?.message ?? shown(error));
  if (error instanceof TypeError && /convert bigint/i.test(text)) {
    text += '; a large integer is a BigInt, so write BigInt(x) * 2n, or round it with Number(x)';
  }
  if (error instanceof ReferenceError && Object.hasOwn(MISSING_GLOBALS, text)) text += `; ${MISSING_GLOBALS[text]}`;
  const place = placeIn(`${error?.stack}\n${origin?.fileName}:${origin?.lineNumber}:${origin?.columnNumber}`);
  // The broker cuts a reason after 1 KiB, which must not cost the line.
  return (place ? `${text.length > 800 ? `${text.slice(0, 800).replace(/[\ud800-\udbff]$/, '')}…` : text} (${place})` : text).toWellFormed();
}

// Bad records fail in few places, and the search of a stack takes as long as a hundred good records.
const knownStacks = new Map();

/**
 * Returns the first line of the module in a stack. A call there is `at judge (/module.js:12:7)`; Node.js says
 * `(file:///…/module.js:12:7)`.
 * @param {string} stack
 * @returns {string | undefined}
 */
function placeIn(stack) {
  if (knownStacks.has(stack)) return knownStacks.get(stack);
  const frames = [...stack.matchAll(/([^\s/(]+):(\d+):(\d+)\)?$/gm)];
  // In a bundle, build.js supplies the function that knows the author's lines.
  const placeOf = globalThis.levadaPlace ?? ((file, line) => !/^levada(-\w+)?\.js$/.test(file) && `${file}:${line}`);
  const place = frames.map(([, file, line, column]) => placeOf(file, line, column)).find(Boolean);
  if (knownStacks.size === KNOWN_STACKS_MAX) knownStacks.clear();
  knownStacks.set(stack, place);
  return place;
}

// Layouts. In QuickJS, a loop over bytes is many times slower than a native function. So a whole layout becomes a *binary
// string*, which has a character for each byte, and texts are slices of it.

function binaryOf(bytes) {
  return atob(bytes.toBase64());
}

function bytesOf(binary) {
  return Uint8Array.fromBase64(btoa(binary));
}

function text(bytes) {
  return decodeURIComponent(escape(binaryOf(bytes)));
}

function keyText(bytes) {
  return bytes ? unlessInvalid(text, bytes) ?? BINARY_KEY : null;
}

/**
 * @param {[string, Uint8Array | null][]} headers
 * @returns {[string, string | object | null][]}
 */
function textHeadersOf(headers) {
  return headers.map(([name, bytes]) => [name, bytes && (unlessInvalid(text, bytes) ?? binaryHeader(bytes))]);
}

function utf8(string) {
  return bytesOf(unescape(encodeURIComponent(string)));
}

// Returns a function that reads the text between two places of these bytes.
function textsOf(bytes) {
  let binary, words;
  return (start, end) => {
    if (!words) {
      binary = binaryOf(bytes);
      words = new Int32Array((bytes.length >> 2) + 1);
      new Uint8Array(words.buffer).set(bytes);
    }
    // ASCII needs no decoding. Looking at four bytes at once is three times faster than a regular expression.
    const last = end >> 2;
    let at = start >> 2;
    let bits = (words[at] >> ((start & 3) << 3)) | (words[last] & ~(-1 << ((end & 3) << 3)));
    while (at + 6 < last) bits |= words[++at] | words[++at] | words[++at] | words[++at] | words[++at] | words[++at];
    while (++at < last) bits |= words[at];
    return bits & 0x80808080 ? decodeURIComponent(escape(binary.slice(start, end))) : binary.slice(start, end);
  };
}

// The members of a partitioner's record that follow from its bytes.
const KeyRecord = {
  get key() { return keyText(this.keyBytes); },
  get text() { return unlessInvalid(text, this.valueBytes); },
  get value() { return unlessInvalid(fromJson, this.text); },
  get textHeaders() { return textHeadersOf(this.headers); },
};

class Reader {
  constructor(bytes, at = 0) {
    this.bytes = bytes;
    this.view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
    this.at = at;
    if (at === 0 && this.u8() !== LAYOUT_VERSION) throw new Error('another layout version than the module declared');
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
  part() { return this.nullable(this.varint()); }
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

function readKeys(bytes, Record) {
  const reader = new Reader(bytes);
  const parts = reader.u8();
  const [topicLength, count] = [reader.u16(), reader.u32()];
  const call = reader.call();
  const topic = reader.text(topicLength);
  const records = reader.list(count, () => {
    const record = { __proto__: Record, topic };
    if (parts & 8) record.timestamp = reader.i64();
    if (parts & 1) record.keyBytes = reader.nullable();
    if (parts & 2) record.valueBytes = reader.nullable();
    if (parts & 4) record.headers = reader.list(reader.u32(), () => [reader.text(), reader.nullable()]);
    return record;
  });
  return { records, call };
}

// Returns the prototype of the records of a batch, and the values that the broker has sent as JSON. A record has only its `indexInCall`,
// and reads a part when that is used: in QuickJS, an object with all parts would cost more than parsing the value.
function readBatch(bytes, unknown, json) {
  const textAt = textsOf(bytes);
  let found = json ? undefined : findRecords(bytes);
  const startOf = (index) => (found ??= findRecords(bytes)).starts[index];
  const sectionOf = (index) => (found ??= findRecords(bytes)).sections[index];
  // A reader behind the first `count` of these: timestamp, offset, key, value.
  const after = (index, count) => {
    const reader = new Reader(bytes, startOf(index) + 1);
    for (let field = 0; field < count; field++) field < 2 ? reader.varint() : reader.part();
    return reader;
  };
  const Record = {
    __proto__: unknown,
    get topic() { return sectionOf(this.indexInCall).topic; },
    get partition() { return sectionOf(this.indexInCall).partition; },
    get offset() { return sectionOf(this.indexInCall).base + after(this.indexInCall, 1).varint(); },
    get keyBytes() { return after(this.indexInCall, 2).part(); },
    get valueBytes() { return after(this.indexInCall, 3).part(); },
    get text() { return unlessInvalid(text, this.valueBytes); },
    get timestamp() {
      const { baseTimestamp, appendTime } = sectionOf(this.indexInCall);
      return baseTimestamp + (appendTime ? 0 : after(this.indexInCall, 0).varint());
    },
    get key() { return keyText(this.keyBytes); },
    get value() {
      let at = startOf(this.indexInCall) + 1;
      while (bytes[at++] > 0x7f);
      while (bytes[at++] > 0x7f);
      // The varints of the lengths of the key and the value, without a call. They are twice the length, or 1 for null.
      let size = bytes[at++];
      for (let shift = 7; size >> shift; shift += 7) size += (bytes[at++] - 1) << shift;
      at += size >> 1;
      size = bytes[at++];
      for (let shift = 7; size >> shift; shift += 7) size += (bytes[at++] - 1) << shift;
      try {
        return size > 1 ? setPart(this, 'value', fromJson(textAt(at, at + (size >> 1)))) : undefined;
      } catch {
        return undefined;
      }
    },
    get headers() {
      const reader = after(this.indexInCall, 4);
      return reader.list(reader.varint(), () => [reader.text(reader.varint()), reader.part()]);
    },
    get textHeaders() { return textHeadersOf(this.headers); },
    toJSON() {
      const { topic, partition, offset, timestamp, keyBytes, valueBytes, headers } = this;
      return { topic, partition, offset, timestamp, keyBytes, valueBytes, headers };
    },
  };
  try {
    return { Record, values: fromJson(json ?? '[]') };
  } catch {
    // One value is nested too deeply for this parser, which must not cost the others.
    return { Record, values: [] };
  }
}

function readSections(bytes) {
  const reader = new Reader(bytes);
  reader.take(3);
  const sectionCount = reader.u32();
  reader.call();
  let first = 0;
  return reader.list(sectionCount, () => {
    const [base, baseTimestamp] = [Number(reader.u64()), reader.i64()];
    const [partition, count, length] = [reader.u32(), reader.u32(), reader.u32()];
    const appendTime = reader.u8() === 1;
    reader.u8();
    const topicLength = reader.u16();
    reader.take(8);
    const [topic, start] = [reader.text(topicLength), reader.at];
    reader.take(length);
    return { topic, partition, base, baseTimestamp, appendTime, start, count, first: (first += count) - count };
  });
}

// Returns the section and the start of each record, by its index.
function findRecords(bytes) {
  const [sections, starts] = [[], []];
  for (const section of readSections(bytes)) {
    for (let index = section.first, at = section.start, end = index + section.count; index < end; index++) {
      let size = bytes[at++];
      for (let shift = 7; size >> shift; shift += 7) size += (bytes[at++] - 1) << shift;
      sections[index] = section;
      starts[index] = at;
      at += size >> 1;
    }
  }
  return { sections, starts };
}

// Reads the head of a groups layout. `json` has all accumulators, if the broker has sent them. A group has only the place `at` which it
// begins, like a record.
function readGroups(bytes, json) {
  const reader = new Reader(bytes);
  reader.take(3);
  const [count, call, view, textAt] = [reader.u32(), reader.call(), reader.view, textsOf(bytes)];
  const Group = {
    call,
    get key() { return textAt(this.at + 5, this.at + 5 + view.getUint32(this.at + 1, true)); },
    get window() {
      if (bytes[this.at] === 0) return null;
      const at = this.at + 5 + view.getUint32(this.at + 1, true);
      return { startMs: Number(view.getBigInt64(at, true)), endMs: Number(view.getBigInt64(at + 8, true)) };
    },
    toWhole() { return { call, key: this.key, window: this.window }; },
  };
  return { bytes, view, textAt, count, start: reader.at, Group, parsed: json && stateFromJson(json) };
}

// This function and `answerGroups` run for each record, so they use no Reader. An answer is JSON, a number, or undefined.
function foldGroups({ bytes, view, textAt, count, start, Group, parsed }, { Record, values }, { name, step, form, config, eachRecord }) {
  const { options, keepsObjects } = form;
  const answers = [];
  // The place in the layout of the record that is being added, and the accumulator before that record.
  let adding, earlier;

  // Adds the records between two places of the layout. Returns the accumulator, unless it `writes` the answers.
  function addRecords(state, group, at, end, writes) {
    for (; at < end; at += 4) {
      const index = view.getUint32(adding = at, true);
      const value = values[current = index];
      // A record may be in several groups, and a step may change its value. So only the first gets the parsed one.
      if (value) values[index] = null;
      earlier = state;
      const record = value ? { __proto__: Record, indexInCall: index, value } : { __proto__: Record, indexInCall: index };
      state = step(state, record, group, config);
      if (keepsObjects) {
        if (state === undefined) throw new Misfit(state, 'expected the accumulator');
        if (writes && eachRecord) answers.push(form.json(state, config));
        continue;
      }
      // A number stays one, which is much faster.
      const isNumber = typeof state === 'number' && state - state === 0;
      const isLast = writes && at + 4 === end;
      if (isLast || (writes && eachRecord)) answers.push(isNumber ? state : stateJson(state, 'accumulator'));
      // The next step gets what it would get in another call.
      if (!isLast) state = isNumber ? state + 0 : storedState(state, 'accumulator', earlier);
    }
    return state;
  }

  // Without JSON, the group is new. Only `add` gets the result of `zero`, so it need not be JSON. But it may be the same for each group.
  const restore = (json) => (json === undefined ? unshared(options.zero(config)) : form.load(stateFromJson(json), config));

  // Finds the further records of a group that fail. `json` is the accumulator before the record at `from`.
  function continueAfter(error, json, group, from, end) {
    for (;;) {
      failRecord(error, name, options);
      // The step may have changed an object before it threw, so the records before the failed one are added again.
      const failed = adding;
      if (from < failed) {
        const isIntact = typeof earlier !== 'object';
        const state = isIntact ? earlier : repeat(() => addRecords(restore(json), group, from, failed, false));
        if (!keepsObjects) return addWithCopies(state, group, failed + 4, end);
        json = repeat(() => form.json(state, config));
      }
      const state = restore(json);
      try {
        return addRecords(state, group, from = failed + 4, end, false);
      } catch (next) {
        error = next;
      }
    }
  }

  // The same for a plain accumulator, whose copy costs less than adding the records again.
  function addWithCopies(state, group, from, end) {
    for (let at = from; at < end; at += 4) {
      try {
        state = addRecords(unshared(state), group, at, at + 4, false);
      } catch (error) {
        failRecord(error, name, options);
      }
    }
    return state;
  }

  // Warns if the group's row depends on where calls end. `result` is its accumulator after this call.
  function checkLoadAndSave(result, json, group, from, end) {
    const count = (end - from) / 4;
    const middle = from + 4 * (count >> 1);
    const reloaded = (state) => restore(form.json(state, config));
    const inOneCall = rowText(() => result, group, options, config);
    const inTwoCalls = rowText(() => {
      const half = from < middle ? reloaded(addRecords(restore(json), group, from, middle, false)) : restore(json);
      return reloaded(addRecords(half, group, middle, end, false));
    }, group, options, config);
    if (inOneCall === inTwoCalls) return;
    form.isCheckDue = () => false;
    const problem = 'load(save(x)) does not behave like x, so the results depend on how the records are batched';
    warn(failure(`${problem}; let save keep everything that add and value use`, options.save));
  }

  for (let at = start, read = 0; count > 0; count--) {
    const group = { __proto__: Group, at };
    at += (bytes[at] ? 25 : 9) + view.getUint32(at + 1, true);
    const stored = bytes[at - 4] ? at + 4 : 0;
    let state;
    if (stored) {
      at = stored + view.getUint32(at, true);
      state = parsed ? parsed[read++] : stateFromJson(textAt(stored, at));
      if (keepsObjects) state = form.load(state, config);
    } else {
      state = restore();
    }
    const storedEnd = at;
    const from = at + 4;
    at = from + 4 * view.getUint32(at, true);
    try {
      state = addRecords(state, group, from, at, true);
    } catch (error) {
      continueAfter(error, stored ? textAt(stored, storedEnd) : undefined, group, from, at);
      continue;
    }
    if (!eachRecord && (keepsObjects || from === at)) answers.push(form.json(state, config));
    if (keepsObjects && from < at && form.isCheckDue((at - from) / 4, answers[answers.length - 1].length)) {
      checkLoadAndSave(state, stored ? textAt(stored, storedEnd) : undefined, group, from, at);
    }
  }
  return answers;
}

/**
 * Returns the row of a group as JSON, or the message of its error. Only the broker knows the window, so any window stands for it.
 * @param {() => unknown} accumulate returns the group's accumulator
 * @param {{ toWhole(): object }} group
 * @param {Record<string, any>} options
 * @param {unknown} config
 * @returns {string}
 */
function rowText(accumulate, group, options, config) {
  try {
    const accumulator = repeat(accumulate);
    return String(repeat(() => rowJson(options.value(accumulator, { ...group.toWhole(), window: { startMs: 0, endMs: 1000 } }, config))));
  } catch (error) {
    return reasonOf(error, 'value', options);
  }
}

// `answer` gets the accumulator of a group, or with `hasParts` a list of all of them. `write` makes JSON of its result.
function answerGroups({ bytes, view, textAt, count, start, Group, parsed }, answer, write, config, hasParts) {
  const answers = [];
  for (let at = start, index = 0; index < count; index++) {
    const group = { __proto__: Group, at };
    at += (bytes[at] ? 25 : 9) + view.getUint32(at + 1, true);
    let state;
    if (parsed) {
      state = parsed[index];
      at += 4 + view.getUint32(at, true);
    } else if (hasParts) {
      state = [];
      for (let left = view.getUint32(at - 4, true); left > 0; left--) {
        state.push(stateFromJson(textAt(at + 4, (at += 4 + view.getUint32(at, true)))));
      }
    } else {
      state = stateFromJson(textAt(at + 4, (at += 4 + view.getUint32(at, true))));
    }
    // These groups have no records.
    at += 4;
    answers[index] = write(answer(state, group, config));
  }
  return answers;
}

// Undefined means that the group has no row.
function rowJson(row) {
  return (typeof row === 'number' && row - row === 0) || row === undefined ? row : resultJson(row, 'result');
}

function accumulatorJson(accumulator) {
  return stateJson(accumulator, 'accumulator');
}

const NOT_ASCII = /[^\0-\x7f]/;
const i32 = (number) => String.fromCharCode(number & 0xff, (number >> 8) & 0xff, (number >> 16) & 0xff, number >>> 24);
const SHORT_LENGTHS = Array.from({ length: 256 }, (_, length) => i32(length));

function writeAnswers(answers) {
  const parts = answers.map((answer) => {
    if (answer === undefined) return i32(-1);
    const json = typeof answer === 'number' ? '' + answer : NOT_ASCII.test(answer) ? unescape(encodeURIComponent(answer)) : answer;
    return (SHORT_LENGTHS[json.length] ?? i32(json.length)) + json;
  });
  return bytesOf(i32(LAYOUT_VERSION) + i32(answers.length) + parts.join(''));
}
