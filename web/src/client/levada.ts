// Follows topics over a WebSocket, with flow control and resume. It has no dependencies, and the broker serves it
// at /client/levada.js for other pages. The protocol is in broker/docs/formats/websocket.md.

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

export interface Options {
  /** The broker. Default: the origin of the page. */
  url?: string;
  topics: string[];
  /**
   * Gets a new ticket for the topics from the page's own server, if the broker needs a login. It is called for each
   * connection, and before a ticket expires. If it fails, it is called again.
   */
  ticket?: () => string | Promise<string>;
  /** `latest` (default), `earliest`, `tail:N`, `time:MS`, `time:DATE` or a cursor. */
  from?: string;
  /** `json` (default) parses values, which rounds large numbers. `text` keeps them as `value_text`. */
  format?: 'json' | 'text' | 'base64';
  /** A module that runs at the broker: `module:NAME`. */
  filter?: string;
  /** The config of the filter, as JSON text. */
  filterConfig?: string;
  /** How many records may be delivered and not yet handled. Default: 1000. */
  credit?: number;
  /** Gets the records in order. If it returns a promise, their credit is granted again when that settles. */
  onRecords: (records: TopicRecord[]) => unknown;
  onProgress?: (progress: Progress) => void;
  /** Retention or damage has removed records before they were delivered. */
  onGap?: (gap: Gap) => void;
  onConnection?: (connected: boolean) => void;
  /**
   * The subscription has ended, because a retry cannot help. The status is 401 if the broker rejects the login, and
   * 403 if a permission is missing. Default: an uncaught error.
   */
  onError?: (problem: Problem) => void;
}

type Frame =
  | { type: 'subscribed' | 'caught_up' | 'progress'; cursor: string; lag?: number; dropped?: number }
  | { type: 'records'; cursor: string; lag: number; dropped?: number; records: TopicRecord[] }
  | ({ type: 'gap' } & Gap)
  | { type: 'error'; problem: Problem }
  | { type: 'welcome' | 'goaway' | 'pong' | 'expiring' | 'authenticated' };

const RETRY_MS_MIN = 250;
const RETRY_MS_MAX = 5000;
const PING_MS = 20_000;
const TICKET = /^lvt_[\w.-]+$/;

/** Delivers each record once, also across lost connections, until `close` is called. */
export function subscribe(options: Options): Subscription {
  return new Subscription(options);
}

export class Subscription {
  readonly #options: Options;
  #socket?: WebSocket;
  #timer?: ReturnType<typeof setTimeout>;
  /** Counts the calls of `close`, so that a response is ignored if its connection was closed meanwhile. */
  #closes = 0;
  #cursor?: string;
  #subscribed = false;
  #unhandled = 0;
  #failures = 0;
  #dropped = 0;
  #droppedEarlier = 0;

  constructor(options: Options) {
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
    const { url = location.origin, topics, from, format, filter, filterConfig } = this.#options;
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
    const address = new URL('/v1/ws', url).href;
    // Unlike a query, a protocol does not appear in the logs of proxies.
    const protocols = ticket ? ['levada.v1', `levada.token.${ticket}`] : ['levada.v1'];
    const socket = new WebSocket(address.replace(/^http/, 'ws'), protocols);
    socket.onopen = () => {
      socket.onclose = () => this.#reconnect();
      socket.send(filterConfig ? `${frame.slice(0, -1)},"filter_config":${filterConfig}}` : frame);
    };
    socket.onmessage = ({ data }: MessageEvent<string>) => this.#receive(JSON.parse(data) as Frame);
    socket.onclose = () => void this.#explainRejection(address, ticket);
    this.#socket = socket;
    this.#droppedEarlier = this.#dropped;
  }

  /** A browser hides why a socket did not open. The same request without the upgrade gets the same problem. */
  async #explainRejection(address: string, ticket?: string) {
    const closes = this.#closes;
    const headers: HeadersInit = ticket ? { authorization: `Bearer ${ticket}` } : {};
    const problem = await fetch(address, { headers, signal: AbortSignal.timeout(RETRY_MS_MAX) })
      .then((response) => response.json() as Promise<Problem>)
      .catch(() => undefined);
    if (closes !== this.#closes) return;
    if (problem?.status === 401 || problem?.status === 403) this.#end(problem);
    else this.#reconnect();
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
    if (frame.type === 'gap') this.#options.onGap?.(frame);
    if (!('cursor' in frame)) return;
    this.#cursor = frame.cursor;
    if (frame.type === 'subscribed') {
      this.#subscribed = true;
      this.#grant((this.#options.credit ?? 1000) - this.#unhandled);
      this.#options.onConnection?.(true);
      return;
    }
    this.#failures = 0;
    if (frame.dropped !== undefined) this.#dropped = this.#droppedEarlier + frame.dropped;
    if (frame.type === 'records') void this.#deliver(frame.records);
    this.#options.onProgress?.({ cursor: frame.cursor, lag: frame.lag ?? 0, dropped: this.#dropped });
  }

  async #deliver(records: TopicRecord[]) {
    const count = records.length;
    this.#unhandled += count;
    try {
      await this.#options.onRecords(records);
    } finally {
      this.#unhandled -= count;
      this.#grant(count);
    }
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
