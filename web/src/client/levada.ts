// Follows topics and SQL queries over a WebSocket, with flow control and resume. The broker serves this module at
// /client/levada.js for other pages. Its types are in types/levada.d.ts, and the protocol in broker/docs/internals/formats/websocket.md.

import type { components } from '../api/schema';
import { addressOf, backoffMs, getTicket, noBroker, RETRY_MS_MAX } from './broker';
import type * as Api from './types/levada';
import type { Change, ConnectionOptions, Header, Options, Problem, QueryOptions, Row } from './types/levada';

export { produce, Producer } from './producer';
export type { QueryOptions, Row };

type Schemas = components['schemas'];

type ReadRecord = Schemas['ReadRecord'] & { topic: string };

type Frame =
  | { type: 'subscribed' | 'caught_up' | 'progress'; cursor: string; lag?: number; dropped?: number }
  | { type: 'records'; cursor: string; lag: number; dropped?: number; records: ReadRecord[] }
  | ({ type: 'gap' } & Schemas['GroupGap'])
  | { type: 'sql'; lines: Schemas['SqlLine'][] }
  | { type: 'error'; problem: Schemas['Problem'] }
  | { type: 'welcome' | 'goaway' | 'pong' | 'expiring' | 'authenticated' };

/** After so many sockets in a row that did not open although the server responds, the cause is taken to last. */
const REFUSALS_MAX = 5;
const REFUSED =
  'the server responds, but no WebSocket opens. A proxy must pass the headers Upgrade and Connection, and Host with its ' +
  "port; if it changes Host, set --public-url. See 'Behind a proxy' in the manual's page on security";
const PING_MS = 20_000;

export function subscribe(options: Options): Subscription {
  return new Subscription(options);
}

export function query(options: QueryOptions): Query {
  return new Query(options);
}

/** One subscription on a socket of its own: tickets, credit, and a new socket when one is lost. */
abstract class Connection {
  readonly #options: ConnectionOptions;
  #socket?: WebSocket;
  #timer?: ReturnType<typeof setTimeout>;
  /** Counts the calls of `close`, so that a response is ignored if its connection was closed meanwhile. */
  #closes = 0;
  #subscribed = false;
  /** The last ticket that the socket has got after it was opened. */
  #renewedTicket?: string;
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

  /** Whether a new `request` can avoid a problem that a retry cannot. */
  protected abstract canStartAgain(problem: Problem): boolean;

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
    const ticket = await getTicket(this.#options);
    if (closes !== this.#closes) return;
    if (ticket) use(ticket);
    // A socket that is open continues until its ticket expires.
    else if (!this.#subscribed) this.#reconnect();
  }

  #open(ticket?: string) {
    const address = addressOf(this.#options, 'ws');
    this.#renewedTicket = undefined;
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
    this.#timer = setTimeout(() => this.#connect(), backoffMs(this.#failures++));
    this.#options.onConnection?.(false);
  }

  #receive(frame: Frame) {
    this.#watchSilence();
    if (frame.type === 'error') this.#fail(frame.problem);
    if (frame.type === 'expiring' && typeof this.#options.ticket === 'function')
      void this.#withNewTicket((ticket) => this.#renew(ticket));
    this.handle(frame);
  }

  #renew(token: string) {
    this.#renewedTicket = token;
    this.#socket?.send(JSON.stringify({ type: 'authenticate', token }));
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
    // A renewed ticket ends a query whose parameters have changed. If the cause is a lost permission, the 403 comes again.
    if (problem.status === 403 && this.#renewedTicket) {
      this.close();
      return this.#open(this.#renewedTicket);
    }
    const needsTicket = problem.status === 401 && this.#options.ticket;
    if (problem.retryable || needsTicket || this.canStartAgain(problem)) this.#reconnect();
    else this.#end(problem);
  }

  #end(problem: Problem) {
    this.close();
    if (!this.#options.onError) throw new Error(`${problem.status} ${problem.code}: ${problem.detail}`);
    this.#options.onError(problem);
  }
}

export class Subscription extends Connection implements Api.Subscription {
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

  protected canStartAgain(): boolean {
    return false;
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

export class Query extends Connection implements Api.Query {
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

  get header(): Header | undefined {
    return this.#columns;
  }

  get isCut(): boolean {
    return this.#isCut;
  }

  protected request(): string {
    const { sql, name, params, from, intervalMs, idleMs } = this.#options;
    const start = this.#cursor ? { cursor: this.#cursor } : { from };
    return JSON.stringify({
      type: 'subscribe',
      id: 0,
      sql,
      name,
      params,
      interval_ms: intervalMs,
      idle_ms: idleMs,
      ...start,
    });
  }

  /** The cursor of a named query does not fit a ticket with other parameters. The new result then replaces the rows. */
  protected canStartAgain({ code }: Problem): boolean {
    if (code !== 'invalid-cursor' || this.#options.name === undefined || !this.#cursor) return false;
    this.#cursor = undefined;
    return true;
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
