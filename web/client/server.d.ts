// The types of server.js.

/** Gives an application's server the functions that need its token. It opens no connection before their first call. */
export function createClient(options: ClientOptions): Client;

/** In the `params` of a ticket's query, this stands for a value that the page supplies. */
export const FROM_PAGE: symbol;

export interface ClientOptions {
  /** The broker's URL, including any path prefix that a proxy adds. */
  url: string;
  /** The API token of your server. A broker without authentication needs none. */
  token?: string;
  /** Called with each warning about a statement or a ticket. Default: writes the warning with `console.warn`. */
  onWarning?: (warning: Warning) => void;
}

export interface Client {
  /** Runs one or more statements, with a value for each `?`. Only the last one may return rows, and it must end. */
  sql<R = Row>(text: string, params?: readonly Param[], options?: SqlOptions): Promise<SqlResult<R>>;
  /** Issues a ticket. Send only its field `ticket` to the page. */
  ticket(options: TicketOptions): Promise<Ticket>;
}

export type Row = Record<string, unknown>;

/** A `Date` is sent as its ISO 8601 string, and a `bigint` with all its digits. */
export type Param = string | number | bigint | boolean | null | object;

export interface SqlOptions {
  /** Repeat a call with the same key, text and parameters, and its changes take effect only once. */
  idempotencyKey?: string;
  /** Makes an `UPDATE` or a `DELETE` with any warning fail with `suspicious-change`, before it changes a row. */
  strictChanges?: boolean;
  /** How long a query first waits for the processors that write its sources. Default: 5000. */
  waitMs?: number;
  /** Stops waiting, and rejects with the signal's reason. A change may still take effect. */
  signal?: AbortSignal;
}

export interface SqlResult<R = Row> {
  /** The rows of a `SELECT` or of `RETURNING`. An integer that a `number` cannot hold exactly is a `bigint`. */
  rows: R[];
  /** The `name`, `type` and `key` of each column of these rows. */
  columns: Column[];
  /** How many rows the statements have inserted, updated or deleted. Undefined if none of them reports a number. */
  changedRows: number | undefined;
  /** The warnings of all statements, each with a stable `code` and a `detail`. */
  warnings: Warning[];
}

export interface Column {
  name: string;
  type: string;
  key: boolean;
}

export interface Warning {
  code: string;
  detail: string;
  /** For a ticket, the name of the query. */
  query?: string;
}

export interface TicketOptions {
  /** The end user of the page. */
  subject?: string;
  /** The queries that the page can run by name. Each has `sql`, and optionally `params`, `from` and `idleMs`. */
  queries?: Record<string, TicketQuery>;
  /** The topics that the page can read in full. */
  topics?: readonly string[];
  /** The topics that the page can write to, each with the `key` and the `headers` of its records. */
  writes?: Record<string, TicketWrite>;
  /** How long the ticket is valid. Default: 10 minutes. */
  lifetimeMs?: number;
  /** Stops waiting, and rejects with the signal's reason. */
  signal?: AbortSignal;
}

export interface TicketQuery {
  sql: string;
  /** A value for each `?`. The broker rejects null, which is usually a variable that was not set. */
  params?: readonly (NonNullable<Param> | typeof FROM_PAGE)[];
  from?: string;
  idleMs?: number;
}

export interface TicketWrite {
  key?: string;
  headers?: Record<string, string>;
}

export interface Ticket {
  ticket: string;
  /** In milliseconds since the Unix epoch. */
  expiresAt: number;
  warnings: Warning[];
}

export class LevadaError extends Error {
  constructor(problem: Problem, options?: ErrorOptions);
  /** The broker's error code, such as `invalid-sql`, or else `no-response` or `endless-query`. */
  readonly code: string;
  /** Whether the same call may succeed later. */
  readonly retryable: boolean;
  /** Whether the failed call has changed anything. Unless it is `none`, retry only with an `idempotencyKey`. */
  readonly effect: 'none' | 'possible' | 'partial';
  /** The whole error, such as the `line` and `column` of a mistake in the SQL text. */
  readonly problem: Problem;
}

/** An error, in the form of RFC 9457. The manual's reference lists the codes, and their further fields. */
export interface Problem {
  /** 0 if no response came. */
  status: number;
  code: string;
  detail: string;
  retryable: boolean;
  effect: 'none' | 'possible' | 'partial';
  line?: number;
  column?: number;
  length?: number;
  retry_after_ms?: number;
  /** With `suspicious-change`, how many rows the statement would change, and its warnings. */
  rows?: number;
  warning_details?: Warning[];
}
