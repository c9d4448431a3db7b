// The types of levada.js. `Config` is the config, or what `init` makes of it. `Value` is the parsed value of a record: nothing checks
// at run time that a value has that type.
//
// A value arrives and returns unchanged, or its record fails. So a result cannot have NaN, a Map or a function, and a state cannot have
// a Date or an instance of a class either.

/** A part of a record. 'place' is its topic, partition and offset. 'text' and 'bytes' are for values that need not be JSON. */
export type Field = 'key' | 'value' | 'headers' | 'timestamp' | 'place' | 'text' | 'bytes';

/** The options of all functions that create a module. */
export interface Options<Config> {
  /**
   * Limits the parts of a record that the function gets. The SDK adds the parts that it finds in the text of the function, and reading any
   * other part fails the record. By default, the function gets all parts, unless its text proves that it reads only some.
   */
  fields?: readonly Field[];
  /** A JSON Schema. The broker checks each config against it. */
  configSchema?: object;
  /** Gets the config, and returns the `config` of the other functions. If it throws, the user who sent the config gets the message. */
  init?(config: any): Config;
}

/** The options of modules whose state the broker stores. */
export interface StateOptions<State, Config> extends Options<Config> {
  /** Increase it when the form of the state changes. The default is 0. */
  stateVersion?: number;
  /** Converts a state of another state version. */
  migrate?(fromVersion: number, state: any, config: Config): State;
}

/** The clock and the random seed of a call. They stay the same when the broker repeats the call. */
export interface Call {
  timeMs: number;
  /** In a transform and a stateful module, that of the record or the timer. */
  seed: bigint;
}

/** A record of a filter, a transform or a stateful module. */
export interface JsonRecord<Value = any> {
  key: string | null;
  /** Undefined in a tombstone. An integer is a BigInt if a Number would round it. */
  value?: Value;
  /** The value as text. Undefined in a tombstone, and if the value is not UTF-8. */
  text?: string;
  keyBytes?: Uint8Array | null;
  valueBytes?: Uint8Array | null;
  /** In a script, a value that is not UTF-8 equals no text, and has only the member `bytes`. It can be emitted again. */
  headers: [name: string, value: string | null][];
  /** The same list. Every kind of module has this member. */
  readonly textHeaders: [name: string, value: string | null][];
  timestamp: number;
  topic: string;
  partition: number;
  offset: number;
}

/** A record of a partitioner. */
export interface BytesRecord<Value = any> {
  readonly topic: string;
  readonly key: string | null;
  /** Undefined in a tombstone, and if the value is not JSON. */
  readonly value: Value | undefined;
  /** Undefined in a tombstone, and if the value is not UTF-8. */
  readonly text: string | undefined;
  readonly keyBytes: Uint8Array | null;
  readonly valueBytes: Uint8Array | null;
  /** To compare a value with a text, read `textHeaders`. */
  readonly headers: [name: string, value: Uint8Array | null][];
  /** A value that is not UTF-8 equals no text, and has only the member `bytes`. */
  readonly textHeaders: [name: string, value: string | null][];
  readonly timestamp: number;
}

/** A record of an aggregator. Its timestamp is its event time. */
export interface GroupRecord<Value = any> extends BytesRecord<Value> {
  readonly partition: number;
  readonly offset: number;
}

/**
 * A record that a module writes. It copies absent parts from the record that was read. A part that is undefined fails the record, and so
 * do two forms of one part. So write `{ tombstone: true }`, or `{ ...record, value: undefined, tombstone: true }`.
 */
export interface Emitted {
  key?: string | null;
  /** Any JSON. A Date in it becomes its ISO text. */
  value?: unknown;
  /** Instead of `value`. It is stored without quotes. */
  text?: string;
  /** Instead of `value`. */
  valueBytes?: Uint8Array | null;
  /** Instead of `key`. */
  keyBytes?: Uint8Array | null;
  /** The name of an output other than the sink. */
  to?: string;
  headers?: readonly (readonly [name: string, value: string | null])[];
  timestamp?: number | bigint | Date;
  /** Instead of `value`. True writes a record without a value. */
  tombstone?: boolean;
}

/** What a transform does with a record. Emitted records replace it. */
export type Verdict = 'pass' | 'drop' | { reject: string } | { emit: readonly Emitted[] };

/** A partition. `topic` is an index in the `topics` of the input. */
export interface TopicPartition {
  topic: number;
  partition: number;
}

/** The members of a consumer group, and the topics that they read. */
export interface AssignorInput {
  members: { memberId: string; instanceId?: string | null; subscribed: number[]; owned: TopicPartition[] }[];
  topics: { topicId: string; name: string; partitions: { partition: number; lag?: number | null }[] }[];
}

/** The group of an accumulator. */
export interface Group {
  readonly key: string;
  /** Only `value` gets a window, and only in a processor with windows. */
  readonly window: { startMs: number; endMs: number } | null;
  readonly call: Call;
}

/** A record for a key. */
export interface RecordEvent<State = any, Value = any> {
  /** The group key. */
  key: string;
  /** The event time of the record. */
  time: number;
  state?: State;
  /** The time of the key's timer. */
  timer?: number;
  /** The name of the record's source. */
  source: string;
  record: JsonRecord<Value>;
}

/** The timer of a key has fired, and is gone. */
export interface TimerEvent<State = any> {
  /** The group key. */
  key: string;
  /** The time of the timer. */
  time: number;
  state?: State;
  timer?: undefined;
  source?: undefined;
  record?: undefined;
}

/** What happens to a key. Test `record` to tell the two apart. */
export type Event<State = any, Value = any> = RecordEvent<State, Value> | TimerEvent<State>;

/** What a stateful module does for an event. */
export interface Reaction<State = any> {
  /** Any JSON, up to `state_bytes_max` of the processor (64 KiB by default). Undefined keeps the state, and null removes it. */
  state?: State | null;
  /** A number is milliseconds since 1970, and is rounded up. Undefined keeps the timer, and null removes it. */
  timer?: number | bigint | Date | null;
  /** Up to 100 records. A record of a timer needs `value` or `tombstone`. */
  emit?: readonly Emitted[];
}

// What a module exports. The broker calls these functions, and so do unit tests.

export interface ModuleExport {
  describe(): { layoutVersion: number; fields: Partial<Record<Field, true>>; configSchema?: string; stateVersion: number };
  init(config: string): void;
}

export interface TransformExport<Verdicts> {
  transformJson(records: string, timeMs: bigint, seed: bigint): Verdicts;
}

export interface AggregatorExport {
  fold(groups: Uint8Array, batch: Uint8Array, eachRecord: boolean): Uint8Array;
  result(groups: Uint8Array): Uint8Array;
  merge(groups: Uint8Array): Uint8Array;
  subtract(groups: Uint8Array, batch: Uint8Array): Uint8Array;
  migrate(fromVersion: number, groups: Uint8Array): Uint8Array;
  foldJson(groups: Uint8Array, batch: Uint8Array, eachRecord: boolean, accumulators: string, values: string): string;
  resultJson(groups: Uint8Array, accumulators: string): string;
}

export interface StatefulExport {
  handle(events: string, timeMs: bigint, seed: bigint): string;
  migrate(fromVersion: number, states: string): string;
}

/** Keeps or drops records. */
export function filter<Config = any, Value = any>(
  options: Options<Config> & { keep(record: JsonRecord<Value>, config: Config, call: Call): boolean },
): { module: ModuleExport; transformJson: TransformExport<{ tag: 'keep'; val: Uint32Array }> };

/** Passes, drops, changes or rejects records. */
export function transform<Config = any, Value = any>(
  options: Options<Config> & { transform(record: JsonRecord<Value>, config: Config, call: Call): Verdict },
): { module: ModuleExport; transformJson: TransformExport<{ tag: 'each'; val: string }> };

/** Chooses the partition of a record: an integer from 0 to below the count. */
export function partitioner<Config = any, Value = any>(
  options: Options<Config> & { partition(record: BytesRecord<Value>, partitionCount: number, config: Config, call: Call): number },
): { module: ModuleExport; partitioner: { partition(keys: Uint8Array, partitionCount: number): Uint32Array } };

/** Assigns partitions to members: a list for each member. */
export function assignor<Config = any>(
  options: Options<Config> & { assign(input: AssignorInput, config: Config): TopicPartition[][] },
): { module: ModuleExport; assignor: { assign(input: AssignorInput): TopicPartition[][] } };

/** Computes values from groups of records. An accumulator is any JSON, up to 64 KiB, or any object with `load` and `save`. */
export function aggregator<Accumulator = any, Config = any, Value = any, Stored = Accumulator>(
  options: StateOptions<Stored, Config> & {
    /** Returns an empty accumulator. Only `add` gets it, so it may have Infinity. */
    zero(config: Config): Accumulator;
    /** Returns the accumulator after the record. */
    add(accumulator: Accumulator, record: GroupRecord<Value>, group: Group, config: Config): Accumulator;
    /** Returns any JSON, or undefined if the group has no row. */
    value(accumulator: Accumulator, group: Group, config: Config): unknown;
    /** Adds the accumulator of a later time. Session windows need it. */
    merge?(accumulator: Accumulator, later: Accumulator, config: Config): Accumulator;
    /** Takes out a record that was added. Tables need it. */
    remove?(accumulator: Accumulator, record: GroupRecord<Value>, group: Group, config: Config): Accumulator;
    /** Makes the accumulator from what `save` has returned, once for each group and call. The result must behave like the saved one. */
    load?(stored: Stored, config: Config): Accumulator;
    /** Returns any JSON for an accumulator. It needs `load`. `migrate` gets and returns this JSON. */
    save?(accumulator: Accumulator, config: Config): Stored;
  },
): { module: ModuleExport; aggregator: AggregatorExport; aggregatorJson: AggregatorExport };

/** Keeps a state and a timer for each key. A `handle` that returns nothing changes nothing. */
export function stateful<State = any, Config = any, Value = any>(
  options: StateOptions<State, Config> & { handle(event: Event<State, Value>, config: Config, call: Call): Reaction<State> | void },
): { module: ModuleExport; stateful: StatefulExport };

/** Writes to the module's log. */
export function log(level: 'debug' | 'info' | 'warn' | 'error', message: string): void;

/** Adds to one of the module's counters, which its statistics show. */
export function counter(name: string, delta?: number | bigint): void;

/** The message of an error, and the line of the module where it was thrown. Without such a line, that on which `origin` begins. */
export function failure(error: unknown, origin?: Function): string;

/** The hash of Kafka's clients. They choose the partition `(murmur2(key) & 0x7fffffff) % partitionCount`. */
export function murmur2(key: string | Uint8Array): number;
