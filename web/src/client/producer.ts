// Writes records from a page over HTTP. One batch is in flight at a time, so that the records keep their
// order.

import { addressOf, backoffMs, noBroker } from './broker';
import { LOGGED_OUT, REJECTIONS_MAX, Tickets } from './tickets';
import type * as Api from './types/levada';
import type { Problem, ProduceOptions } from './types/levada';

/**
 * The size limit of a batch. A browser finishes requests after their page has closed only if they total at
 * most 64 KiB.
 */
const BATCH_BYTES = 30_000;
const WAITING_MAX = 10_000;
const REQUEST_MS_MAX = 30_000;
const CLOSE_MS_MAX = 30_000;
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

interface Attempt {
  body: string;
  idempotencyKey: string;
}

interface RecordResult {
  problem?: Problem;
}

/** The problem of a request of which only some records are stored. */
interface PartialFailure extends Problem {
  records?: RecordResult[];
}

export function produce(options: ProduceOptions): Producer {
  return new Producer(options);
}

export class Producer implements Api.Producer {
  readonly #options: ProduceOptions;
  readonly #address: string;
  readonly #tickets: Tickets;
  /** The records that no request has tried yet, as JSON text. */
  #waiting: string[] = [];
  #linger?: ReturnType<typeof setTimeout>;
  #draining?: Promise<void>;
  /** The untried parts of a batch that the broker has rejected. They are older than the waiting records. */
  #parts: string[][] = [];
  /** The request that waits for its retry. */
  #failed?: Attempt;
  /**
   * Whether the page is closing, when it runs no timers and gets no responses. The browser may show the page
   * again later.
   */
  #isPageClosing = false;
  /** The time after which no batch is retried. `close` sets it. */
  #givesUpAt = Infinity;
  readonly #closed = new AbortController();

  constructor(options: ProduceOptions) {
    if (!options.topic) throw new TypeError('levada.js: `produce` needs the option `topic`');
    this.#options = options;
    this.#address = addressOf(options, `topics/${encodeURIComponent(options.topic)}/records`);
    this.#tickets = Tickets.acquire(options, 'writer');
    if (typeof document === 'undefined') return;
    const { signal } = this.#closed;
    addEventListener('pagehide', () => this.#leavePage(), { signal });
    addEventListener('pageshow', () => this.#returnToPage(), { signal });
    document.addEventListener('freeze', () => this.#leavePage(), { signal });
    document.addEventListener('resume', () => this.#returnToPage(), { signal });
    document.addEventListener('visibilitychange', () => void this.flush(), { signal });
  }

  send(value: unknown, { key, headers }: Parameters<Api.Producer['send']>[1] = {}): void {
    if (this.#givesUpAt < Infinity) throw new Error('levada.js: the producer is closed');
    if (value === undefined) throw new TypeError('levada.js: `send` needs a value that JSON can have');
    const record = JSON.stringify({ key, headers, value });
    if (this.#waiting.length >= WAITING_MAX) return this.#report(FULL, [record]);
    this.#waiting.push(record);
    // A microtask still runs after the page's last listener.
    if (this.#isPageClosing || globalThis.document?.hidden) queueMicrotask(() => void this.flush());
    else this.#linger ??= setTimeout(() => void this.flush(), this.#options.lingerMs ?? 100);
  }

  flush(): Promise<void> {
    clearTimeout(this.#linger);
    this.#linger = undefined;
    if (this.#isPageClosing) this.#sendBeacons();
    if (this.#parts.length + this.#waiting.length > 0) this.#draining ??= this.#drain();
    return this.#draining ?? Promise.resolve();
  }

  async close(): Promise<void> {
    this.#givesUpAt = Math.min(this.#givesUpAt, Date.now() + CLOSE_MS_MAX);
    await this.flush();
    if (this.#closed.signal.aborted) return;
    this.#closed.abort();
    this.#tickets.release('writer');
  }

  async #drain() {
    try {
      for (let batch; (batch = this.#takeBatch());) await this.#store(batch);
    } finally {
      this.#draining = undefined;
    }
  }

  #takeBatch(): string[] | undefined {
    if (this.#parts.length > 0 || this.#waiting.length === 0) return this.#parts.shift();
    let bytes = 0;
    const end = this.#waiting.findIndex((record) => (bytes += sizeOf(record) + 1) > BATCH_BYTES);
    return this.#waiting.splice(0, end < 0 ? Infinity : Math.max(end, 1));
  }

  /**
   * Sends a batch, of which the broker skips the invalid records. If the broker stores none, or a proxy
   * rejects the size, the two halves are tried separately.
   */
  async #store(batch: string[]) {
    const answer = await this.#postUntilAnswered(bodyOf(batch));
    if (Array.isArray(answer)) return this.#handleSkipped(batch, answer);
    // After a reused key, an earlier attempt has stored records.
    const mayHalve = [400, 413, 422].includes(answer.status) && answer.code !== 'idempotency-key-reused';
    if (batch.length === 1 || !mayHalve) return this.#report(answer, batch);
    const half = batch.length >> 1;
    this.#parts.unshift(batch.slice(0, half), batch.slice(half));
  }

  #handleSkipped(batch: string[], results: RecordResult[]) {
    const retried: string[] = [];
    for (const [index, record] of batch.entries()) {
      const problem = results[index]?.problem;
      if (problem?.retryable) retried.push(record);
      else if (problem) this.#report(problem, [record]);
    }
    if (retried.length > 0) this.#parts.unshift(retried);
  }

  /** Returns the result of each record, or the problem that a retry cannot solve. */
  async #postUntilAnswered(body: string): Promise<RecordResult[] | Problem> {
    const attempt = { body, idempotencyKey: crypto.getRandomValues(new Uint32Array(4)).join('-') };
    const tickets = this.#tickets;
    let rejections = 0;
    for (let failures = 0; Date.now() < this.#givesUpAt; failures++) {
      const isTicketNew = tickets.isNeeded && !tickets.current;
      const ticket = isTicketNew ? await tickets.get() : tickets.current;
      if (ticket === null) return LOGGED_OUT;
      const answer = await this.#post(attempt, ticket);
      if (Array.isArray(answer)) return answer;
      if (answer?.status === 401 && tickets.isRenewable) {
        tickets.discard(ticket);
        if (isTicketNew && ++rejections === REJECTIONS_MAX) return answer;
      } else if (answer && !answer.retryable) return (answer as PartialFailure).records ?? answer;
      this.#failed = attempt;
      await new Promise((resolve) => setTimeout(resolve, backoffMs(failures)));
      this.#failed = undefined;
    }
    return UNANSWERED;
  }

  /** Sends one request. Returns `undefined` if the broker has not answered. */
  async #post(
    { body, idempotencyKey }: Attempt,
    ticket?: string,
  ): Promise<RecordResult[] | Problem | undefined> {
    if (this.#tickets.isNeeded && !ticket) return undefined;
    const headers = new Headers({ 'content-type': 'application/json', 'idempotency-key': idempotencyKey });
    if (ticket) headers.set('authorization', `Bearer ${ticket}`);
    const keepalive = sizeOf(body) <= 2 * BATCH_BYTES;
    const signal = AbortSignal.timeout(REQUEST_MS_MAX);
    try {
      const response = await fetch(`${this.#address}?on_error=skip`, {
        method: 'POST',
        headers,
        body,
        keepalive,
        signal,
      });
      const text = await response.text();
      if (response.headers.get('content-type')?.includes('problem+json')) return JSON.parse(text) as Problem;
      if (response.ok && text.startsWith('{'))
        return (JSON.parse(text) as { records?: RecordResult[] }).records ?? this.#fromOther(response);
      return response.status >= 500 || response.status === 429 ? undefined : this.#fromOther(response);
    } catch (error) {
      console.warn(`levada.js: no response from ${this.#address}, so the request is sent again:`, error);
      return undefined;
    }
  }

  /**
   * The problem to report for a response that comes from a proxy or the page's own server instead of the
   * broker.
   */
  #fromOther({ status }: Response): Problem {
    if (status !== 413) return noBroker(this.#address);
    return {
      status,
      code: 'body-too-large',
      detail: 'a proxy rejects a record of this size',
      retryable: false,
    };
  }

  #leavePage() {
    if (this.#isPageClosing) return;
    this.#isPageClosing = true;
    if (this.#failed) void this.#post(this.#failed, this.#tickets.current);
    this.#sendBeacons();
  }

  #returnToPage() {
    this.#isPageClosing = false;
    void this.flush();
  }

  /**
   * Sends the untried records as beacons. A beacon has no idempotency key, so it takes only records that no
   * request can have stored.
   */
  #sendBeacons() {
    const ticket = this.#tickets.current;
    if (this.#tickets.isNeeded && !ticket) return;
    const address = `${this.#address}?${new URLSearchParams({ on_error: 'skip', ...(ticket && { ticket }) })}`;
    for (let batch; (batch = this.#takeBatch());) {
      // The browser is at its limit. If the user returns to the page, these records are still sent.
      if (!navigator.sendBeacon(address, bodyOf(batch))) return void this.#parts.unshift(batch);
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
