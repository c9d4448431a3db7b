// Writes records from a page over HTTP. One batch is under way at a time, so that the records keep their order.

import { addressOf, backoffMs, expiryOf, getTicket, noBroker } from './broker';
import type * as Api from './types/levada';
import type { Problem, ProduceOptions } from './types/levada';

/** A browser finishes requests after their page has closed, if all of them together have at most 64 KiB. */
const BATCH_BYTES = 30_000;
const WAITING_MAX = 10_000;
const REQUEST_MS_MAX = 30_000;
const CLOSE_MS_MAX = 30_000;
/** A clock that is wrong must not make the page ask for tickets in a loop. */
const RENEWAL_MS_MIN = 10_000;
const FULL: Problem = {
  status: 503,
  code: 'overloaded',
  detail: `${WAITING_MAX} records already wait for the broker; send this record again later`,
  retryable: true,
};
const UNANSWERED: Problem = {
  status: 503,
  code: 'unconfirmed',
  detail: 'the producer was closed before the broker confirmed these records; they may or may not be stored',
  retryable: true,
};

export function produce(options: ProduceOptions): Producer {
  return new Producer(options);
}

export class Producer implements Api.Producer {
  readonly #options: ProduceOptions;
  readonly #address: string;
  /** The JSON texts of the records that no request has tried yet. */
  #waiting: string[] = [];
  #linger?: ReturnType<typeof setTimeout>;
  #draining?: Promise<void>;
  #ticket?: string;
  #askingForTicket?: Promise<void>;
  #renewal?: ReturnType<typeof setTimeout>;
  /** After this time, no batch is tried again. `close` sets it. */
  #givesUpAt = Infinity;
  readonly #closed = new AbortController();

  constructor(options: ProduceOptions) {
    if (!options.topic) throw new TypeError('levada.js: `produce` needs the option `topic`');
    this.#options = options;
    this.#address = addressOf(options, `topics/${encodeURIComponent(options.topic)}/records`);
    // A page that closes has no time to ask for a ticket.
    if (options.ticket) void this.#renewTicket();
    if (typeof document === 'undefined') return;
    const { signal } = this.#closed;
    addEventListener('pagehide', () => this.#sendBeacons(), { signal });
    // A phone may end a hidden page without `pagehide`.
    document.addEventListener('visibilitychange', () => void this.flush(), { signal });
  }

  send(value: unknown, { key, headers }: Parameters<Api.Producer['send']>[1] = {}): void {
    if (this.#givesUpAt < Infinity) throw new Error('levada.js: the producer is closed');
    if (value === undefined) throw new TypeError('levada.js: `send` needs a value that JSON can have');
    const record = JSON.stringify({ key, headers, value });
    if (this.#waiting.length >= WAITING_MAX) return this.#report(FULL, [record]);
    this.#waiting.push(record);
    this.#linger ??= setTimeout(() => void this.flush(), this.#options.lingerMs ?? 100);
  }

  flush(): Promise<void> {
    clearTimeout(this.#linger);
    this.#linger = undefined;
    if (this.#waiting.length > 0) this.#draining ??= this.#drain();
    return this.#draining ?? Promise.resolve();
  }

  async close(): Promise<void> {
    this.#givesUpAt = Math.min(this.#givesUpAt, Date.now() + CLOSE_MS_MAX);
    await this.flush();
    this.#closed.abort();
    clearTimeout(this.#renewal);
  }

  async #drain() {
    try {
      while (this.#waiting.length > 0) await this.#store(this.#takeBatch());
    } finally {
      this.#draining = undefined;
    }
  }

  #takeBatch(): string[] {
    let bytes = 0;
    const end = this.#waiting.findIndex((record) => (bytes += sizeOf(record) + 1) > BATCH_BYTES);
    return this.#waiting.splice(0, end < 0 ? Infinity : Math.max(end, 1));
  }

  /** The broker rejects a batch as a whole. Its halves are tried separately, so that a bad record loses no good one. */
  async #store(batch: string[]) {
    const problem = await this.#postUntilAnswered(bodyOf(batch));
    if (!problem) return;
    if (batch.length === 1 || ![400, 413, 422].includes(problem.status)) return this.#report(problem, batch);
    const half = batch.length >> 1;
    await this.#store(batch.slice(0, half));
    await this.#store(batch.slice(half));
  }

  /** Returns the problem that a retry cannot solve, or nothing if the records are stored. */
  async #postUntilAnswered(body: string): Promise<Problem | undefined> {
    const idempotencyKey = crypto.getRandomValues(new Uint32Array(4)).join('-');
    let isTicketNew = false;
    for (let failures = 0; Date.now() < this.#givesUpAt; failures++) {
      if (this.#options.ticket && !this.#ticket) {
        await this.#renewTicket();
        isTicketNew = true;
      }
      const answer = await this.#post(body, idempotencyKey);
      if (answer === 'stored') return undefined;
      if (answer?.status === 401 && this.#options.ticket && !isTicketNew) this.#ticket = undefined;
      else if (answer && !answer.retryable) return answer;
      else isTicketNew = false;
      await new Promise((resolve) => setTimeout(resolve, backoffMs(failures)));
    }
    return UNANSWERED;
  }

  /** Returns nothing if the broker has not answered. */
  async #post(body: string, idempotencyKey: string): Promise<'stored' | Problem | undefined> {
    if (this.#options.ticket && !this.#ticket) return undefined;
    const headers = new Headers({ 'content-type': 'application/json', 'idempotency-key': idempotencyKey });
    if (this.#ticket) headers.set('authorization', `Bearer ${this.#ticket}`);
    const keepalive = sizeOf(body) <= 2 * BATCH_BYTES;
    const signal = AbortSignal.timeout(REQUEST_MS_MAX);
    try {
      const response = await fetch(this.#address, { method: 'POST', headers, body, keepalive, signal });
      const text = await response.text();
      if (response.headers.get('content-type')?.includes('problem+json')) return JSON.parse(text) as Problem;
      if (response.ok && text.startsWith('{')) return 'stored';
      return response.status >= 500 || response.status === 429 ? undefined : this.#fromOther(response);
    } catch (error) {
      console.warn(`levada.js: no response from ${this.#address}, so the request is sent again:`, error);
      return undefined;
    }
  }

  /** The problem for a response that is not the broker's, but that of a proxy or of the page's own server. */
  #fromOther({ status }: Response): Problem {
    if (status !== 413) return noBroker(this.#address);
    return {
      status,
      code: 'body-too-large',
      detail: 'a proxy rejects a record of this size',
      retryable: false,
    };
  }

  #renewTicket(): Promise<void> {
    this.#askingForTicket ??= getTicket(this.#options).then((ticket) => {
      this.#askingForTicket = undefined;
      this.#ticket = ticket ?? this.#ticket;
      clearTimeout(this.#renewal);
      if (this.#closed.signal.aborted || typeof this.#options.ticket !== 'function') return;
      const leftMs = (expiryOf(this.#ticket ?? '') ?? 0) - Date.now();
      this.#renewal = setTimeout(() => void this.#renewTicket(), Math.max(RENEWAL_MS_MIN, leftMs * 0.8));
    });
    return this.#askingForTicket;
  }

  /** A beacon has no idempotency key, so it takes only records that no request has tried. */
  #sendBeacons() {
    if (this.#options.ticket && !this.#ticket) return;
    const address = this.#ticket ? `${this.#address}?ticket=${this.#ticket}` : this.#address;
    while (this.#waiting.length > 0) {
      const batch = this.#takeBatch();
      // The browser is at its limit. If the user returns to the page, these records are still sent.
      if (!navigator.sendBeacon(address, bodyOf(batch))) return void this.#waiting.unshift(...batch);
    }
  }

  #report(problem: Problem, records: string[]) {
    const values = records.map((record) => (JSON.parse(record) as { value: unknown }).value);
    const { onError } = this.#options;
    // An error in the page's function must not stop the other batches.
    if (onError) queueMicrotask(() => onError(problem, values));
    else console.error(`levada.js: not stored: ${problem.status} ${problem.code}: ${problem.detail}`, values);
  }
}

function bodyOf(records: string[]): string {
  return `{"records":[${records.join(',')}]}`;
}

function sizeOf(text: string): number {
  return new TextEncoder().encode(text).length;
}
