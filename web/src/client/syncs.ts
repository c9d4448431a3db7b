// The calls of `sync` that wait for one query, across its subscriptions. Not here: what the page sees meanwhile (`query`).

import type { Problem } from './types/levada';

export const CLOSED = clientProblem('closed', 'the query is closed');
export const NOT_LIVE = clientProblem('not-live', 'sync needs a query that begins with LIVE');

interface Call {
  number: number;
  resolve: () => void;
  reject: (error: Error) => void;
}

export class Syncs {
  #calls: Call[] = [];
  #last = 0;
  /**
   * The number of the last call before the current subscription. The subscription's first version includes
   * all earlier writes.
   */
  #beforeStart = 0;
  /** The number in the `sync` frame that awaits its response. */
  #sent?: number;

  get isWaiting(): boolean {
    return this.#calls.length > 0;
  }

  add(): Promise<void> {
    return new Promise((resolve, reject) => this.#calls.push({ number: ++this.#last, resolve, reject }));
  }

  /** Called when a new subscription is sent to the broker. */
  restart(): void {
    this.#beforeStart = this.#last;
    this.#sent = undefined;
  }

  /** Returns the number for the next `sync` frame, if a call needs a frame now. */
  takeNumber(): number | undefined {
    if (this.#sent !== undefined || !this.isWaiting || this.#last === this.#beforeStart) return undefined;
    return (this.#sent = this.#last);
  }

  noteVersion(): void {
    this.#resolve(this.#beforeStart);
  }

  noteSynced(number: number): void {
    this.#sent = undefined;
    this.#resolve(number);
  }

  reject(problem: Problem): void {
    this.#sent = undefined;
    for (const { reject } of this.#calls.splice(0)) reject(syncError(problem));
  }

  #resolve(last: number) {
    for (const { number, resolve } of this.#calls) if (number <= last) resolve();
    this.#calls = this.#calls.filter(({ number }) => number > last);
  }
}

export function syncError(problem: Problem): Error {
  return Object.assign(new Error(`sync: ${problem.detail}`), { problem });
}

function clientProblem(code: string, detail: string): Problem {
  return { status: 400, code, detail, retryable: false };
}
