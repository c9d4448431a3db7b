// The types of levada.js. The broker serves this file beside the module, so it imports nothing.

/** Delivers each record once, also across lost connections, until `close` is called. */
export function subscribe(options: Options): Subscription;

/** Keeps the result of a query up to date, also across lost connections, until it ends or `close` is called. */
export function query<R = Row>(options: QueryOptions<R>): Query<R>;

/**
 * Waits as `sync()` of each query does, and shows the changes of all these queries to the page in one step. Until all are
 * ready, and for at most 5 seconds, the page sees no change of these queries. The function first waits for the promises among
 * the arguments, such as the request that writes.
 */
export function sync(...items: (Query<unknown> | PromiseLike<unknown>)[]): Promise<void>;

/** Writes records to a topic, in batches and in order, and retries until each batch is stored or rejected. */
export function produce(options: ProduceOptions): Producer;

export class Subscription {
  constructor(options: Options);
  close(): void;
}

export class Query<R = Row> {
  constructor(options: QueryOptions<R>);
  /** The present rows, warnings and status. It is a new object after each change. */
  get state(): QueryState<R>;
  /**
   * Calls the listener with the state, now and after each change, as a store of Svelte does. Returns the function that
   * removes the listener. A query without `onRows` runs only while it has a listener.
   */
  readonly subscribe: (listener: (state: QueryState<R>) => void) => () => void;
  /** The `columns`, `kind`, `push` and `live` of the result, as soon as the broker has planned the query. */
  get header(): Header | undefined;
  /** Whether rows were dropped because of `keep` or `rowsMax`. */
  get isCut(): boolean;
  /** The present value for each `?`. */
  get params(): readonly unknown[];
  /** Runs the query with other values, also after an error. The old rows stay until the new result is complete. */
  setParams(params: unknown[]): void;
  /**
   * Resolves when the rows of a live query have all writes that were acknowledged before the call, also across lost
   * connections. It rejects with a `SyncError`.
   */
  sync(): Promise<void>;
  /** Ends the query. */
  close(): void;
}

export class Producer {
  constructor(options: ProduceOptions);
  /**
   * Adds a record with this JSON value to the next batch. `record` can have a `key` and `headers`. With a ticket, give only
   * the value, because the ticket sets the key and the headers.
   */
  send(value: unknown, record?: { key?: string; headers?: Record<string, string> }): void;
  /** Resolves when all records that were sent are stored, or were given to `onError`. */
  flush(): Promise<void>;
  /**
   * Flushes, and ends the producer. After 30 seconds, the producer stops retrying, and gives the unconfirmed values to
   * `onError`.
   */
  close(): Promise<void>;
}

export interface QueryState<R = Row> {
  /** The last whole result. An unchanged row keeps its object. */
  readonly rows: readonly R[];
  /** With `LIVE`: the warnings of the present version. Without `LIVE`: the newest 20 warnings. */
  readonly warnings: readonly string[];
  /** Why the query has ended. */
  readonly error?: Problem;
  /** True until the first result or error. */
  readonly isLoading: boolean;
  /** False while the query has no result or no connection, and while `ageMs` is above 0. */
  readonly isFresh: boolean;
  /** True while the rows are those of earlier parameters. */
  readonly isOld: boolean;
  /** With `LIVE`: the value of `NOW()` in this version, in milliseconds since 1970. */
  readonly asOf?: number;
  /** With `LIVE`: for how many milliseconds the next version has been overdue, because the broker is busy. */
  readonly ageMs: number;
}

export interface SyncError extends Error {
  /** The error of the query, or one with the code `closed`, `not-live` or `older-broker`. */
  problem: Problem;
}

export interface Progress {
  /** The position after the delivered records. Use it as `from` to continue later. */
  cursor: string;
  /** The number of offsets between this position and the ends of the partitions. */
  lag: number;
  /** The number of records that the filter has dropped, on all connections together. */
  dropped: number;
}

export interface BrokerOptions {
  /**
   * The address of the broker, with the path that a proxy gives it. The address may be relative to the page, such as
   * `/levada`. Default: the origin of the page.
   */
  url?: string;
  /**
   * A function that gets a new ticket from the page's own server, or a fixed ticket. The module calls the function before a
   * ticket expires, and again after a failure. After a logout, return null: that ends the queries with the status 401,
   * and gives the waiting values of a producer to `onError`. When another user logs in, pass another function.
   */
  ticket?: string | (() => string | null | Promise<string | null>);
}

export interface ConnectionOptions extends BrokerOptions {
  /** How many records or rows may be delivered and not yet handled. Default: 1000. */
  credit?: number;
  /** Gets true when the broker has accepted the subscription or query, and false when the module must connect or retry. */
  onConnection?: (connected: boolean) => void;
  /**
   * Gets the problem that has ended the subscription or query, because a retry cannot help. Default: an uncaught error, unless
   * the query has a listener or a `sync` waits.
   */
  onError?: (problem: Problem) => void;
}

export interface Options extends ConnectionOptions {
  /** The names of the topics to follow. */
  topics: string[];
  /** Where to begin: `earliest`, `latest`, `tail:N`, `time:MS`, `time:DATE` or a cursor. Default: `latest`. */
  from?: string;
  /**
   * `json` parses each value, which rounds large numbers. `text` gives the exact value in `value_text`, and `base64` in
   * `value_base64`. Default: `json`.
   */
  format?: 'json' | 'text' | 'base64';
  /** A module that filters the records in the broker, as `module:NAME`. */
  filter?: string;
  /** The config of the filter, as JSON text. */
  filterConfig?: string;
  /**
   * Gets the new records, in order. To slow the broker down, return a promise: the records count for `credit` until the
   * promise settles.
   */
  onRecords: (records: TopicRecord[]) => unknown;
  /** Gets the new position after each delivery, and when the filter has dropped records. */
  onProgress?: (progress: Progress) => void;
  /**
   * Gets the `topic`, `partition`, `from`, `to` and `cause` of records that retention or damage removed before their
   * delivery.
   */
  onGap?: (gap: Gap) => void;
}

/** The numbers of a row are rounded to those of JavaScript. `CAST(id AS STRING)` keeps all digits. */
export type Row = Record<string, unknown>;

/** Only the rows of a table have a key. `row` is null if it was deleted. */
export interface Change<R = Row> {
  key?: string;
  row: R | null;
}

export interface QueryOptions<R = Row> extends ConnectionOptions {
  /** One `SELECT`. With `LIVE` or `EMIT CHANGES`, the query keeps running. Give either `sql` or `name`. */
  sql?: string;
  /** The name of a query in the ticket. The ticket then also sets `from` and `idleMs`. */
  name?: string;
  /** A value for each `?`. With `name`, a value for each of the query's `page_params`. */
  params?: unknown[];
  /**
   * Where the query begins to read streams: `earliest`, `latest`, `tail:N`, `time:MS` or `time:DATE`. Default: `latest` if
   * the result is a stream that continues, and otherwise `earliest`.
   */
  from?: string;
  /** The broker sends at most one version, or one change for each key, in this time. */
  intervalMs?: number;
  /** After this time without records, stream time follows the clock, so that windows close. */
  idleMs?: number;
  /** How many of the newest rows of a stream are in `rows`. Default: 1000. */
  keep?: number;
  /**
   * The most rows in `rows`. A query without `EMIT` keeps its first rows, and any other query its newest rows. Default: no
   * limit.
   */
  rowsMax?: number;
  /**
   * Gets the whole result as soon as it is complete, and again after changes. `changes` has a `{ key, row }` for each change
   * since the last call; `row` is null for a deletion. To slow the broker down, return a promise.
   */
  onRows?: (rows: R[], changes: Change<R>[]) => unknown;
  /** Gets the text of each warning, for example that records were skipped. Default: a warning in the console. */
  onWarning?: (detail: string) => void;
  /** Is called after the last row, if the query runs once, or has reached its `LIMIT` with `EMIT CHANGES`. */
  onEnd?: () => void;
}

export interface ProduceOptions extends BrokerOptions {
  /** The name of the topic to write. */
  topic: string;
  /** How long a record waits for others of its batch, while the page is visible. Default: 100. */
  lingerMs?: number;
  /** Gets the values that the producer has given up, and the reason. Default: an error in the console. */
  onError?: (problem: Problem, values: unknown[]) => void;
}

export interface Header {
  columns?: { name: string; type: string; key: boolean }[];
  kind?: 'stream' | 'table';
  /** Whether the query continues after its present rows. */
  push?: boolean;
  /** Whether the query begins with `LIVE`. */
  live?: boolean;
}

export interface TopicRecord {
  topic: string;
  partition: number;
  offset: number;
  /** In milliseconds since 1970. */
  timestamp: number;
  timestamp_type: 'create' | 'append';
  headers: [string, string | null | { base64: string }][];
  key?: string | null;
  key_base64?: string;
  key_schema_id?: number;
  key_message?: string;
  key_error?: string;
  value?: unknown;
  value_text?: string;
  value_base64?: string;
  value_schema_id?: number;
  value_message?: string;
  value_error?: string;
}

/** Offsets of a partition whose records no longer exist. */
export interface Gap {
  topic: string;
  partition: number;
  from: number;
  to: number;
  cause: 'damaged' | 'removed';
}

/** An error, in the form of RFC 9457. The manual's reference lists the codes. */
export interface Problem {
  status: number;
  code: string;
  detail: string;
  retryable: boolean;
}
