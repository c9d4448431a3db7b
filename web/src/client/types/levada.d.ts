// The types of levada.js. The broker serves this file beside the module, so it imports nothing.

/** Delivers each record once, also across lost connections, until `close` is called. */
export function subscribe(options: Options): Subscription;

/** Keeps the result of a query up to date, also across lost connections, until it ends or `close` is called. */
export function query<R = Row>(options: QueryOptions<R>): Query<R>;

/**
 * As `sync()` of each query, and the page sees their changes in one step: they stand still until all are ready, for at most
 * 5 seconds. It first waits for the promises among the arguments, such as the request that writes.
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
  /** A new object after each change. */
  get state(): QueryState<R>;
  /**
   * Calls the listener with the state, now and after each change, as a store of Svelte does. Returns the function that
   * removes the listener. A query without `onRows` runs only while it has a listener.
   */
  readonly subscribe: (listener: (state: QueryState<R>) => void) => () => void;
  /** What the broker says about the result, as soon as it has planned the query. */
  get header(): Header | undefined;
  /** Whether rows were dropped because of `keep` or `rowsMax`. */
  get isCut(): boolean;
  get params(): readonly unknown[];
  /** Runs the query with other values, also after an error. The rows stay until the new result is there, with `isOld`. */
  setParams(params: unknown[]): void;
  /**
   * Resolves when the rows of a live query have all writes that were acknowledged before the call, also across lost
   * connections. It rejects with a `SyncError`.
   */
  sync(): Promise<void>;
  close(): void;
}

export class Producer {
  constructor(options: ProduceOptions);
  /** Adds a record with this JSON value to the next batch. The broker adds the key and the headers of a ticket. */
  send(value: unknown, record?: { key?: string; headers?: Record<string, string> }): void;
  /** Resolves when all records that were sent are stored, or were given to `onError`. */
  flush(): Promise<void>;
  /** Flushes, and ends the producer. After 30 seconds, no batch is tried again, and the rest goes to `onError`. */
  close(): Promise<void>;
}

export interface QueryState<R = Row> {
  /** The last whole result. An unchanged row keeps its object. */
  readonly rows: readonly R[];
  /** With `LIVE`, a warning ends with its cause. */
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
  /** With `LIVE`: for how long a busy broker has owed the next version. */
  readonly ageMs: number;
}

export interface SyncError extends Error {
  /** The error of the query, or one with the code `closed`, `not-live` or `older-broker`. */
  problem: Problem;
}

export interface Progress {
  /** The position after the delivered records. Use it as `from` to continue later. */
  cursor: string;
  /** Offsets between this position and the end. */
  lag: number;
  /** Records that the filter has dropped, on all connections together. */
  dropped: number;
}

export interface BrokerOptions {
  /** The broker, with the path that a proxy gives it. It may be relative to the page. Default: the origin of the page. */
  url?: string;
  /**
   * A function that gets a new ticket from the page's own server, or a fixed ticket. The module calls the function before a
   * ticket expires, and again after a failure. After a logout, return null: that ends the queries with the status 401.
   *
   * All calls with the same `url` and `ticket` share one ticket and one WebSocket, which outlive the last query by a second.
   * For another user, pass another function.
   */
  ticket?: string | (() => string | null | Promise<string | null>);
}

export interface ConnectionOptions extends BrokerOptions {
  /** How many records or rows may be delivered and not yet handled. Default: 1000. */
  credit?: number;
  onConnection?: (connected: boolean) => void;
  /**
   * The subscription has ended, because a retry cannot help. The status is 401 if the broker rejects the login, and 403 if a
   * permission is missing. Default: an uncaught error, unless a query has a listener.
   */
  onError?: (problem: Problem) => void;
}

export interface Options extends ConnectionOptions {
  topics: string[];
  /** `latest` (default), `earliest`, `tail:N`, `time:MS`, `time:DATE` or a cursor. */
  from?: string;
  /** `json` (default) parses values, which rounds large numbers. `text` keeps them as `value_text`. */
  format?: 'json' | 'text' | 'base64';
  /** A module that runs at the broker: `module:NAME`. */
  filter?: string;
  /** The config of the filter, as JSON text. */
  filterConfig?: string;
  /** Gets the records in order. If it returns a promise, their credit is granted again when that settles. */
  onRecords: (records: TopicRecord[]) => unknown;
  onProgress?: (progress: Progress) => void;
  /** Retention or damage has removed records before they were delivered. */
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
  /** One `SELECT`. With `LIVE` or `EMIT CHANGES` it continues. Give either `sql` or `name`. */
  sql?: string;
  /** The name of a query in the ticket. The ticket then also sets `from` and `idleMs`. */
  name?: string;
  /** A value for each `?`. With `name`, a value for each of the query's `page_params`. */
  params?: unknown[];
  /** Where it begins to read streams: `earliest`, `latest`, `tail:N`, `time:MS` or `time:DATE`. */
  from?: string;
  /** The broker sends at most one version, or one change for each key, in this time. */
  intervalMs?: number;
  /** After this time without records, stream time follows the clock, so that windows close. */
  idleMs?: number;
  /** How many of the newest rows of a stream are in `rows`. Default: 1000. */
  keep?: number;
  /** The most rows in `rows`: the first ones of a query without `EMIT`, and else the newest. Default: no limit. */
  rowsMax?: number;
  /**
   * Gets the whole result as soon as it is complete, and again after changes. `changes` are those since the last call.
   * If it returns a promise, their credit is granted again when that settles.
   */
  onRows?: (rows: R[], changes: Change<R>[]) => unknown;
  /** Default: a warning in the console. */
  onWarning?: (detail: string) => void;
  /** The query has sent its last row. */
  onEnd?: () => void;
}

export interface ProduceOptions extends BrokerOptions {
  topic: string;
  /** How long a record waits for others of its batch, while the page is visible. Default: 100. */
  lingerMs?: number;
  /** Gets the values that the producer has given up. Default: an error in the console. */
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
