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
  /** The subscription has ended, because a retry cannot help. Default: an uncaught error. */
  onError?: (problem: Problem) => void;
}

type Frame =
  | { type: 'subscribed' | 'caught_up' | 'progress'; cursor: string; lag?: number; dropped?: number }
  | { type: 'records'; cursor: string; lag: number; dropped?: number; records: TopicRecord[] }
  | ({ type: 'gap' } & Gap)
  | { type: 'error'; problem: Problem }
  | { type: 'welcome' | 'goaway' | 'pong' };

const RETRY_MS_MIN = 250;
const RETRY_MS_MAX = 5000;
const PING_MS = 20_000;

/** Delivers each record once, also across lost connections, until `close` is called. */
export function subscribe(options: Options): Subscription {
  return new Subscription(options);
}

export class Subscription {
  readonly #options: Options;
  #socket?: WebSocket;
  #timer?: ReturnType<typeof setTimeout>;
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
    clearTimeout(this.#timer);
    this.#subscribed = false;
    if (!this.#socket) return;
    this.#socket.onopen = this.#socket.onmessage = this.#socket.onclose = null;
    this.#socket.close();
  }

  #connect() {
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
    const socket = new WebSocket(new URL('/v1/ws', url).href.replace(/^http/, 'ws'), 'levada.v1');
    socket.onopen = () =>
      socket.send(filterConfig ? `${frame.slice(0, -1)},"filter_config":${filterConfig}}` : frame);
    socket.onmessage = ({ data }: MessageEvent<string>) => this.#receive(JSON.parse(data) as Frame);
    socket.onclose = () => this.#reconnect();
    this.#socket = socket;
    this.#droppedEarlier = this.#dropped;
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
    if (problem.retryable) return this.#reconnect();
    this.close();
    if (!this.#options.onError) throw new Error(problem.detail);
    this.#options.onError(problem);
  }
}
