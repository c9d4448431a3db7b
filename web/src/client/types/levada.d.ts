// The types of levada.js. The broker serves this file beside the module, so it imports nothing.

/** Delivers each record once, also across lost connections, until `close` is called. */
export function subscribe(options: Options): Subscription;

/** Keeps the result of a query up to date, also across lost connections, until it ends or `close` is called. */
export function query<R = Row>(options: QueryOptions<R>): Query<R>;

/**
 * Waits as `sync()` of each query does, and then updates all these queries in one step. Their updates are held back until
 * all are ready, for at most 5 seconds. The function first waits for any promises among the arguments, such as the request
 * that writes.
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
  /** The current rows, warnings and status. Each change creates a new object. */
  get state(): QueryState<R>;
  /**
   * Calls the listener with the state, immediately and after each change, as a Svelte store does. Returns a function that
   * removes the listener. A query without `onRows` runs only while it has a listener.
   */
  readonly subscribe: (listener: (state: QueryState<R>) => void) => () => void;
  /** The `columns`, `kind`, `push` and `live` fields of the result, available once the broker has planned the query. */
  get header(): Header | undefined;
  /** Whether rows were dropped because of `keep` or `rowsMax`. */
  get isCut(): boolean;
  /** The current value of each `?`. */
  get params(): readonly unknown[];
  /** Reruns the query with new parameter values, even after an error. The old rows stay until the new result is complete. */
  setParams(params: unknown[]): void;
  /**
   * Resolves when the rows of a live query reflect every write that was acknowledged before the call. Keeps waiting across
   * reconnects. Rejects with a `SyncError`.
   */
  sync(): Promise<void>;
  /** Ends the query. */
  close(): void;
}

export class Producer {
  constructor(options: ProduceOptions);
  /**
   * Adds a record with this JSON value to the next batch. `record` can have a `key` and `headers`. With a ticket, pass only
   * the value, because the ticket sets the key and the headers.
   */
  send(value: unknown, record?: { key?: string; headers?: Record<string, string> }): void;
  /** Resolves when every record sent so far has been stored or passed to `onError`. */
  flush(): Promise<void>;
  /**
   * Flushes and closes the producer. After 30 seconds, the producer stops retrying and passes the unconfirmed values to
   * `onError`.
   */
  close(): Promise<void>;
}

export interface QueryState<R = Row> {
  /** The latest complete result. An unchanged row keeps its object identity. */
  readonly rows: readonly R[];
  /** With `LIVE`, the warnings of the current version. Otherwise, the 20 most recent warnings. */
  readonly warnings: readonly string[];
  /** The error that ended the query. */
  readonly error?: Problem;
  /** True until the first result or error. */
  readonly isLoading: boolean;
  /** False while the query has no result or no connection, and while `ageMs` is above 0. */
  readonly isFresh: boolean;
  /** True while the rows still belong to the previous parameter values. */
  readonly isOld: boolean;
  /** With `LIVE`, the value of `NOW()` in this version, in milliseconds since the Unix epoch. */
  readonly asOf?: number;
  /** With `LIVE`, the number of milliseconds by which the next version is overdue because the broker is busy. */
  readonly ageMs: number;
}

export interface SyncError extends Error {
  /** The error of the query, or one with the code `closed` or `not-live`. */
  problem: Problem;
}

export interface Progress {
  /** The position after the delivered records. Pass it as `from` to resume later. */
  cursor: string;
  /** The number of offsets between this position and the ends of the partitions. */
  lag: number;
  /** The total number of records that the filter has dropped, across reconnects. */
  dropped: number;
}

export interface BrokerOptions {
  /**
   * The broker's URL, including any path prefix that a proxy adds. It may be relative to the page, such as `/levada`.
   * Default: the page's origin.
   */
  url?: string;
  /**
   * A function that fetches a new ticket from your own server, or a fixed ticket. The function is called before a ticket
   * expires, and again after a failure. Return null after a logout: queries then end with status 401, and producers pass
   * their buffered values to `onError`. When a different user logs in, pass a different function.
   */
  ticket?: string | (() => string | null | Promise<string | null>);
}

export interface ConnectionOptions extends BrokerOptions {
  /** The maximum number of records or rows that are delivered but not yet handled. Default: 1000. */
  credit?: number;
  /**
   * Called with true when the broker has accepted the subscription or query, and with false when the client has to reconnect
   * or retry.
   */
  onConnection?: (connected: boolean) => void;
  /**
   * Called when an error that a retry cannot fix ends the subscription or query. Default: throws an uncaught error, unless
   * the query has a listener or a pending `sync`.
   */
  onError?: (problem: Problem) => void;
}

export interface Options extends ConnectionOptions {
  /** The names of the topics to follow. */
  topics: string[];
  /** Where to start: `earliest`, `latest`, `tail:N`, `time:MS`, `time:DATE` or a cursor. Default: `latest`. */
  from?: string;
  /**
   * `json` parses each value, which rounds large numbers. `text` returns the exact value in `value_text`, and `base64`
   * returns it in `value_base64`. Default: `json`.
   */
  format?: 'json' | 'text' | 'base64';
  /** A module that filters the records in the broker, as `module:NAME`. */
  filter?: string;
  /** The filter's configuration, as a JSON string. */
  filterConfig?: string;
  /**
   * Called with the new records, in order. To apply backpressure, return a promise: the records count against `credit` until
   * it settles.
   */
  onRecords: (records: TopicRecord[]) => unknown;
  /** Called with the new position after each delivery, and when the filter has dropped records. */
  onProgress?: (progress: Progress) => void;
  /**
   * Called with the `topic`, `partition`, `from`, `to` and `cause` of records that were lost to retention or damage before
   * they could be delivered.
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
  /** One `SELECT`. With `LIVE` or `EMIT CHANGES`, the query keeps running. Pass either `sql` or `name`. */
  sql?: string;
  /** The name of a query in the ticket. The ticket then also sets `from` and `idleMs`. */
  name?: string;
  /** A value for each `?`. With `name`, a value for each of the query's `page_params`. */
  params?: unknown[];
  /**
   * Where the query starts reading streams: `earliest`, `latest`, `tail:N`, `time:MS` or `time:DATE`. Default: `latest` for
   * a push query whose result is a stream, and otherwise `earliest`.
   */
  from?: string;
  /** The minimum time between two versions of a live query, or between two changes to the same key. */
  intervalMs?: number;
  /** After this long without records, stream time follows the wall clock, so that windows can close. */
  idleMs?: number;
  /** How many of a stream's newest rows to keep in `rows`. Default: 1000. */
  keep?: number;
  /**
   * The maximum length of `rows`. A query without `EMIT` keeps its first rows, and any other query keeps its newest rows.
   * Default: no limit.
   */
  rowsMax?: number;
  /**
   * Called with the whole result once it is complete, and again after changes. `changes` contains a `{ key, row }` for each
   * change since the last call; `row` is null for a deletion. To apply backpressure, return a promise.
   */
  onRows?: (rows: R[], changes: Change<R>[]) => unknown;
  /** Called with the message of each warning, for example that records were skipped. Default: logs a warning to the console. */
  onWarning?: (detail: string) => void;
  /** Called after the last row of a one-time query, or when a push query reaches its `LIMIT`. */
  onEnd?: () => void;
}

export interface ProduceOptions extends BrokerOptions {
  /** The topic to write to. */
  topic: string;
  /** How long to wait for more records before sending a batch, while the page is visible. Default: 100. */
  lingerMs?: number;
  /** Called with the reason and the values when the producer gives up on records. Default: logs an error to the console. */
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
