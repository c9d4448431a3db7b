// Completion in the script editor: the names of the SDK, and the fields of the topic.

import type { Field } from './sample';

export interface Suggestion {
  label: string;
  detail: string;
  info?: string;
}

type Entries = Record<string, string>;

/** What a script can call without an import. */
export const FUNCTIONS: Entries = {
  filter: 'Keeps or drops records.',
  transform: 'Passes, drops, changes or rejects records.',
  partitioner: 'Chooses the partition of a record.',
  assignor: 'Assigns partitions to the members of a group.',
  aggregator: 'Computes a value for each group and window.',
  stateful: 'Keeps a state and a timer for each key.',
  murmur2: "murmur2(text) is the hash of Kafka's clients.",
  sha256: 'sha256(text) is the hash as hex digits.',
  log: "log('info', message) writes to the log of the module.",
  counter: 'counter(name, delta) adds to a counter of the module.',
  failure: 'failure(error) is the message of an error, with its line.',
  URL: 'Parses an address.',
  URLSearchParams: 'Parses the query of an address.',
};

const OPTIONS: Entries = {
  init: 'init(config) checks the config, and prepares it for the other functions.',
  configSchema: 'A JSON Schema of the config.',
};

const RECORD: Entries = {
  key: 'The key as text, or null.',
  value: 'The parsed value.',
  text: 'The value as text.',
  keyBytes: 'The key as bytes.',
  valueBytes: 'The value as bytes.',
  headers: 'Pairs of a name and a value. In a partitioner and an aggregator, the values are bytes.',
  textHeaders: 'Pairs of a name and a value as text.',
  timestamp: 'Milliseconds since 1970.',
  topic: 'The topic of the record.',
  partition: 'The partition of the record.',
  offset: 'The offset of the record.',
};

const STATE_OPTIONS: Entries = {
  stateVersion: 'Increase it when the form of the state changes.',
  migrate: 'migrate(fromVersion, state, config) converts an older state.',
};

/** The options, arguments and results of each world. */
export const NAMES: Record<string, Entries> = {
  transform: {
    ...OPTIONS,
    ...RECORD,
    keep: 'keep(record, config) returns whether a filter keeps the record.',
    emit: 'The records that replace the record.',
    reject: 'Why the record is invalid.',
    tombstone: 'True writes a record without a value.',
  },
  partitioner: {
    ...OPTIONS,
    ...RECORD,
    partition: 'partition(record, partitionCount, config) returns a number below the count.',
    partitionCount: 'The number of partitions.',
  },
  assignor: {
    ...OPTIONS,
    assign: 'assign({ members, topics }, config) returns a list of { topic, partition } for each member.',
    members: 'The members of the group.',
    memberId: 'The id of a member.',
    instanceId: 'The fixed name of a member, if it has one.',
    subscribed: 'The indexes of the topics that a member reads.',
    owned: 'The partitions that a member has before the call.',
    topics: 'The topics, each with its name and its partitions.',
    partitions: 'The partitions of a topic, each with its lag.',
    lag: 'The unread records of a partition, if that is known.',
  },
  aggregator: {
    ...OPTIONS,
    ...STATE_OPTIONS,
    ...RECORD,
    zero: 'zero(config) returns an empty accumulator.',
    add: 'add(accumulator, record, group, config) returns the accumulator after the record.',
    merge: 'merge(accumulator, later, config) joins two accumulators. Session windows need it.',
    remove: 'remove(accumulator, record, group, config) takes a record out. Tables need it.',
    load: 'load(stored, config) makes the accumulator from what save has returned.',
    save: 'save(accumulator, config) returns JSON, so that the accumulator can be any object.',
    window: 'The window of the group. Only the function value gets it.',
  },
  stateful: {
    ...OPTIONS,
    ...STATE_OPTIONS,
    ...RECORD,
    handle: 'handle(event, config) returns { state, timer, emit }.',
    record: 'The record of the event. A timer has none.',
    time: 'The time of the record or the timer.',
    state: 'The state of the key. In a result, null removes it.',
    timer: 'The time of the timer. In a result, null removes it.',
    source: 'The name of the source of the record.',
    emit: 'The records to write.',
    tombstone: 'True writes a record without a value.',
  },
};

/** The properties of objects, by the variable name that scripts usually give each object. */
const MEMBERS = new Map<string, Entries>([
  ['record', RECORD],
  ['window', { startMs: 'The start of the window.', endMs: 'The end of the window.' }],
  ['group', { key: 'The group key.', window: 'Only the function value gets the window.' }],
  ['call', { timeMs: 'The clock of the call.', seed: 'The random seed of the call.' }],
]);

const IDENTIFIER = /^[\p{L}_$][\p{L}\p{N}_$]*$/u;

/**
 * Suggests completions. `path` has the names before the last dot: `['record', 'value']` for
 * `record.value.am`.
 */
export function suggest(path: string[], world: string, fields: Field[]): Suggestion[] {
  const names = NAMES[world] ?? {};
  if (path.length === 0) return describe({ ...FUNCTIONS, ...names });
  if (!path.includes('value')) return describe(MEMBERS.get(path.at(-1) ?? '') ?? names);
  const parent = path.slice(path.indexOf('value') + 1).join('.');
  return fields.flatMap(({ path, example }) => {
    const label = path.at(-1) ?? '';
    return path.slice(0, -1).join('.') === parent && IDENTIFIER.test(label) ? { label, detail: example } : [];
  });
}

function describe(entries: Entries): Suggestion[] {
  return Object.entries(entries).map(([label, info]) => ({ label, detail: 'levada', info }));
}
