// Follows topics and SQL queries over a WebSocket, with flow control and resume. It has no dependencies, and the broker
// serves it at /client/levada.js for other pages. The protocol is in broker/docs/formats/websocket.md.

import type { components } from '../api/schema';

type Schemas = components['schemas'];

export type TopicRecord = Schemas['ReadRecord'] & { topic: string };
export type Gap = Schemas['GroupGap'];
export type Problem = Schemas['Problem'];

export interface Progress {
  /** The position after the delivered records. Use it as `from` to continue later. */
  cursor: string;
  /** Offsets between this position and the end. */
  lag: number;
  /** Records that the filter has dropped, on all connections together. */
  dropped: number;
}

export interface ConnectionOptions {
  /** The broker, with the path that a proxy gives it. Default: the origin of the page. */
  url?: string;
  /**
   * Gets a new ticket for the topics from the page's own server, if the broker needs a login. It is called for each
   * connection, and before a ticket expires. If it fails, it is called again.
   */
  ticket?: () => string | Promise<string>;
  /** How many records or rows may be delivered and not yet handled. Default: 1000. */
  credit?: number;
  onConnection?: (connected: boolean) => void;
  /**
   * It has ended, because a retry cannot help. The status is 401 if the broker rejects the login, and 403 if a
   * permission is missing. Default: an uncaught error.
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

/** Its numbers are rounded to those of JavaScript. `CAST(id AS STRING)` keeps all digits. */
export type Row = Record<string, unknown>;

/** Only the rows of a table have a key. `row` is null if it was deleted. */
export interface Change {
  key?: string;
  row: Row | null;
}

export interface QueryOptions extends ConnectionOptions {
  /** One `SELECT`. With `EMIT CHANGES` it continues. */
  sql: string;
  /** A value for each `?`. */
  params?: unknown[];
  /** Where it begins to read streams: `earliest`, `latest`, `tail:N`, `time:MS` or `time:DATE`. */
  from?: string;
  /** The broker sends at most one change for each key in this time. */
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
  onRows: (rows: Row[], changes: Change[]) => unknown;
  /** Default: a warning in the console. */
  onWarning?: (detail: string) => void;
  /** The query has sent its last row. */
  onEnd?: () => void;
}

type Frame =
  | { type: 'subscribed' | 'caught_up' | 'progress'; cursor: string; lag?: number; dropped?: number }
  | { type: 'records'; cursor: string; lag: number; dropped?: number; records: TopicRecord[] }
  | ({ type: 'gap' } & Gap)
  | { type: 'sql'; lines: Schemas['SqlLine'][] }
  | { type: 'error'; problem: Problem }
  | { type: 'welcome' | 'goaway' | 'pong' | 'expiring' | 'authenticated' };

const RETRY_MS_MIN = 250;
const RETRY_MS_MAX = 5000;
/** After so many sockets in a row that did not open although the server responds, the cause is taken to last. */
const REFUSALS_MAX = 5;
const REFUSED =
  'the server responds, but no WebSocket opens. A proxy must pass the headers Upgrade and Connection, and Host with its ' +
  "port; if it changes Host, set --public-url. See 'Behind a proxy' in the manual's page on security";
const PING_MS = 20_000;
const TICKET = /^lvt_[\w.-]+$/;

/** Delivers each record once, also across lost connections, until `close` is called. */
export function subscribe(options: Options): Subscription {
  return new Subscription(options);
}

/** Keeps the result of a query up to date, also across lost connections, until it ends or `close` is called. */
export function query(options: QueryOptions): Query {
  return new Query(options);
}

function noBroker(address: string): Problem {
  const detail = `${address} does not exist; \`url\` must be the address of the broker, with its path`;
  return { status: 404, code: 'not-found', detail, retryable: false } as Problem;
}

/** One subscription on a socket of its own: tickets, credit, and a new socket when one is lost. */
abstract class Connection {
  readonly #options: ConnectionOptions;
  #socket?: WebSocket;
  #timer?: ReturnType<typeof setTimeout>;
  /** Counts the calls of `close`, so that a response is ignored if its connection was closed meanwhile. */
  #closes = 0;
  #subscribed = false;
  #unhandled = 0;
  #failures = 0;
  #refusals = 0;

  constructor(options: ConnectionOptions) {
    this.#options = options;
    this.#connect();
  }

  close(): void {
    this.#closes++;
    clearTimeout(this.#timer);
    this.#subscribed = false;
    if (!this.#socket) return;
    this.#socket.onopen = this.#socket.onmessage = this.#socket.onclose = null;
    this.#socket.close();
  }

  /** The text of the `subscribe` frame for a new socket. Its id is 0. */
  protected abstract request(): string;

  protected abstract handle(frame: Frame): void;

  /** The broker has accepted the subscription. */
  protected begin() {
    this.#subscribed = true;
    this.#grant((this.#options.credit ?? 1000) - this.#unhandled);
    this.#options.onConnection?.(true);
  }

  /** The subscription works, so the next backoff is the shortest. */
  protected resetBackoff() {
    this.#failures = 0;
  }

  /** Grants the credit for `count` records again after `use` has settled. */
  protected async deliver(count: number, use: () => unknown) {
    this.#unhandled += count;
    try {
      await use();
    } finally {
      this.#unhandled -= count;
      this.#grant(count);
    }
  }

  #connect() {
    if (this.#options.ticket) void this.#withNewTicket((ticket) => this.#open(ticket));
    else this.#open();
  }

  async #withNewTicket(use: (ticket: string) => void) {
    const closes = this.#closes;
    try {
      const ticket = await this.#options.ticket?.();
      if (typeof ticket !== 'string' || !TICKET.test(ticket))
        throw new Error('expected the field `ticket` of a response of POST /v1/tickets');
      if (closes === this.#closes) use(ticket);
    } catch (error) {
      console.warn('levada.js: the function `ticket` failed, and is called again:', error);
      // A socket that is open continues until its ticket expires.
      if (closes === this.#closes && !this.#subscribed) this.#reconnect();
    }
  }

  #open(ticket?: string) {
    const broker = new URL(this.#options.url ?? location.origin);
    const address = new URL(broker.pathname.replace(/(\/v1(\/ws)?)?\/*$/, '/v1/ws'), broker).href;
    // Unlike a query, a protocol does not appear in the logs of proxies.
    const protocols = ticket ? ['levada.v1', `levada.token.${ticket}`] : ['levada.v1'];
    const socket = new WebSocket(address.replace(/^http/, 'ws'), protocols);
    socket.onopen = () => {
      this.#refusals = 0;
      socket.onclose = () => this.#reconnect();
      socket.send(this.request());
    };
    socket.onmessage = ({ data }: MessageEvent<string>) => this.#receive(JSON.parse(data) as Frame);
    socket.onclose = () => void this.#explainRejection(address, ticket);
    this.#socket = socket;
  }

  /** A browser hides why a socket did not open. The same request without the upgrade gets the same problem. */
  async #explainRejection(address: string, ticket?: string) {
    const closes = this.#closes;
    const headers: HeadersInit = ticket ? { authorization: `Bearer ${ticket}` } : {};
    const problem = await fetch(address, { headers, signal: AbortSignal.timeout(RETRY_MS_MAX) })
      .then((response) =>
        response.status === 404 ? noBroker(address) : (response.json() as Promise<Problem>),
      )
      .catch(() => undefined);
    if (closes !== this.#closes) return;
    // 426 is the response of a broker that would accept the socket.
    this.#refusals = problem?.status === 426 || problem?.status === 404 ? this.#refusals + 1 : 0;
    if (problem?.status === 401 || problem?.status === 403) this.#end(problem);
    else if (!problem || this.#refusals < REFUSALS_MAX) this.#reconnect();
    else this.#end(problem.status === 426 ? { ...problem, detail: REFUSED } : problem);
  }

  #reconnect() {
    this.close();
    const waitMs = Math.min(RETRY_MS_MAX, RETRY_MS_MIN * 2 ** this.#failures++);
    // The random part spreads the clients of a restarted broker over time.
    this.#timer = setTimeout(() => this.#connect(), waitMs * (0.5 + Math.random() / 2));
    this.#options.onConnection?.(false);
  }

  #receive(frame: Frame) {
    this.#watchSilence();
    if (frame.type === 'error') this.#fail(frame.problem);
    if (frame.type === 'expiring' && this.#options.ticket)
      void this.#withNewTicket((token) =>
        this.#socket?.send(JSON.stringify({ type: 'authenticate', token })),
      );
    this.handle(frame);
  }

  #grant(records: number) {
    if (this.#subscribed && records > 0)
      this.#socket?.send(JSON.stringify({ type: 'credit', id: 0, records }));
  }

  /** A browser does not notice a dead network by itself, and it hides the pings of the server. */
  #watchSilence() {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => {
      this.#socket?.send('{"type":"ping"}');
      this.#timer = setTimeout(() => this.#reconnect(), PING_MS);
    }, PING_MS);
  }

  #fail(problem: Problem) {
    if (problem.retryable || (problem.status === 401 && this.#options.ticket)) this.#reconnect();
    else this.#end(problem);
  }

  #end(problem: Problem) {
    this.close();
    if (!this.#options.onError) throw new Error(`${problem.status} ${problem.code}: ${problem.detail}`);
    this.#options.onError(problem);
  }
}

export class Subscription extends Connection {
  readonly #options: Options;
  #cursor?: string;
  #dropped = 0;
  #droppedEarlier = 0;

  constructor(options: Options) {
    super(options);
    this.#options = options;
  }

  protected request(): string {
    const { topics, from, format, filter, filterConfig } = this.#options;
    const start = this.#cursor ? { cursor: this.#cursor } : { from };
    const frame = JSON.stringify({
      type: 'subscribe',
      id: 0,
      topics,
      format,
      filter,
      progress: true,
      ...start,
    });
    return filterConfig ? `${frame.slice(0, -1)},"filter_config":${filterConfig}}` : frame;
  }

  protected handle(frame: Frame) {
    if (frame.type === 'gap') this.#options.onGap?.(frame);
    if (!('cursor' in frame)) return;
    this.#cursor = frame.cursor;
    if (frame.type === 'subscribed') {
      this.#droppedEarlier = this.#dropped;
      return this.begin();
    }
    this.resetBackoff();
    if (frame.dropped !== undefined) this.#dropped = this.#droppedEarlier + frame.dropped;
    if (frame.type === 'records')
      void this.deliver(frame.records.length, () => this.#options.onRecords(frame.records));
    this.#options.onProgress?.({ cursor: frame.cursor, lag: frame.lag ?? 0, dropped: this.#dropped });
  }
}

export class Query extends Connection {
  readonly #options: QueryOptions;
  /** The rows that the page has, by their key or their number. */
  readonly #rows = new Map<string | number, Row>();
  #next = 0;
  /** Changes that the page does not have yet. A new connection sends them again. */
  #pending: Change[] = [];
  #columns?: Schemas['SqlLine'];
  #cursor?: string;
  /** Whether the pending changes replace all rows. */
  #isFirst = true;
  #isCut = false;

  constructor(options: QueryOptions) {
    super(options);
    this.#options = options;
  }

  /** The `columns`, `kind` and `push` of the result, as soon as the broker has planned the query. */
  get header(): Pick<Schemas['SqlLine'], 'columns' | 'kind' | 'push'> | undefined {
    return this.#columns;
  }

  /** Whether rows were dropped because of `keep` or `rowsMax`. */
  get isCut(): boolean {
    return this.#isCut;
  }

  protected request(): string {
    const { sql, params, from, intervalMs, idleMs } = this.#options;
    const start = this.#cursor ? { cursor: this.#cursor } : { from };
    return JSON.stringify({
      type: 'subscribe',
      id: 0,
      sql,
      params,
      interval_ms: intervalMs,
      idle_ms: idleMs,
      ...start,
    });
  }

  protected handle(frame: Frame) {
    if (frame.type !== 'sql') return;
    const { onRows, onEnd } = this.#options;
    let complete: number | undefined;
    for (const line of frame.lines) {
      this.#read(line);
      if (this.#completes(line, complete !== undefined)) complete = this.#pending.length;
    }
    const count = frame.lines.filter(({ type }) => type === 'row' || type === 'delete').length;
    const changes = complete || (complete === 0 && this.#isFirst) ? this.#apply(complete) : undefined;
    if (this.#isFirst) this.#limitPending();
    const hasEnded = frame.lines.at(-1)?.type === 'end';
    if (hasEnded) this.close();
    void this.deliver(count, () => changes && onRows([...this.#rows.values()], changes));
    if (hasEnded) onEnd?.();
  }

  #read(line: Schemas['SqlLine']) {
    if (line.type === 'row' || line.type === 'delete')
      this.#pending.push({ key: line.key, row: (line.row ?? null) as Row | null });
    if (line.type === 'warning') (this.#options.onWarning ?? console.warn)(line.detail ?? '');
    if (line.type === 'progress') this.#cursor = line.cursor ?? this.#cursor;
    if (line.type !== 'columns') return;
    this.#columns = line;
    this.#pending = [];
    this.#isFirst = !line.resumed;
    if (this.#isFirst) this.#isCut = false;
    this.begin();
  }

  /** Whether the page may have the changes up to this line. It never gets a part of a table, or a row twice. */
  #completes({ type }: Schemas['SqlLine'], hasCaughtUp: boolean): boolean {
    if (type === 'end' || type === 'caught_up') return true;
    if (!this.#columns?.push) return false;
    if (this.#columns.kind === 'table') return hasCaughtUp || !this.#isFirst;
    // After a lost connection, the broker repeats the rows after the last cursor.
    return type === 'progress' || !this.#cursor;
  }

  /** Moves the first pending changes to the rows, and returns them. */
  #apply(count: number): Change[] {
    const earlier = this.#isFirst ? [...this.#rows.keys()] : [];
    if (this.#isFirst) this.#rows.clear();
    this.#isFirst = false;
    this.resetBackoff();
    const changes = this.#pending.splice(0, count);
    for (const { key = this.#next++, row } of changes) {
      if (row) this.#rows.set(key, row);
      else this.#rows.delete(key);
      if (this.#columns?.push && typeof key === 'number') this.#drop(key - (this.#options.keep ?? 1000));
    }
    const excess = this.#rows.size - (this.#options.rowsMax ?? Infinity);
    if (excess > 0) {
      const keys = [...this.#rows.keys()];
      for (const key of this.#columns?.push ? keys.slice(0, excess) : keys.slice(-excess)) this.#drop(key);
    }
    const deleted = earlier.filter((key) => typeof key === 'string').filter((key) => !this.#rows.has(key));
    return [...deleted.map((key) => ({ key, row: null })), ...changes];
  }

  /** A result that is not yet complete needs no more memory than a complete one. */
  #limitPending() {
    const excess = this.#pending.length - (this.#options.rowsMax ?? Infinity);
    if (excess <= 0) return;
    this.#pending.splice(this.#columns?.push ? 0 : -excess, excess);
    this.#isCut = true;
  }

  #drop(key: string | number) {
    if (this.#rows.delete(key)) this.#isCut = true;
  }
}
