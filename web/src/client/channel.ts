// One subscription on a shared socket: its credit, and its retries, which do not disturb the others.

import { addressOf, backoffMs, callPage, noBroker } from './broker';
import { Socket, type Frame, type Member } from './socket';
import type { ConnectionOptions, Problem } from './types/levada';

/** The behaviour that differs between a subscription to topics and a subscription to a query. */
export interface Reader {
  /** Returns the text of the `subscribe` frame. Throws if the options cannot be serialized as JSON. */
  request(id: number): string;
  handle(frame: Frame): void;
  /** Whether a new `request` can avoid a problem that a retry cannot. */
  canStartAgain?(problem: Problem): boolean;
}

export class Channel implements Member {
  id?: number;
  readonly #options: ConnectionOptions;
  readonly #reader: Reader;
  readonly #socket?: Socket;
  #isClosed = false;
  #hasBegun = false;
  /** Whether the ticket predates this subscription, and so may lack a permission that the page now needs. */
  #hasOlderTicket = false;
  /** How often the socket had renewed its ticket at the last `subscribe`. */
  #renewals = 0;
  #retry?: ReturnType<typeof setTimeout>;
  #unhandled = 0;
  #failures = 0;

  constructor(options: ConnectionOptions, reader: Reader) {
    this.#options = options;
    this.#reader = reader;
    let address: string;
    try {
      address = addressOf(options, 'ws');
    } catch {
      queueMicrotask(() => this.end(noBroker(String(options.url))));
      return;
    }
    this.#socket = Socket.join(this, address, options);
    const { tickets } = this.#socket;
    this.#hasOlderTicket = tickets.isRenewable && tickets.current !== undefined;
    queueMicrotask(() => this.subscribe());
  }

  /** Whether the broker has accepted the subscription, and still has it. */
  get hasBegun(): boolean {
    return this.#hasBegun;
  }

  close(cause: 'closed' | 'error' = 'closed'): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    if (this.id !== undefined) this.send({ type: 'unsubscribe' });
    this.forget();
    this.#socket?.leave(this, cause);
  }

  /** Sends a frame about the subscription. */
  send(frame: object): void {
    this.#socket?.send({ ...frame, id: this.id });
  }

  /** Forgets the subscription's id and pending retry, once the broker no longer has the subscription. */
  forget(): void {
    this.id = undefined;
    this.#hasBegun = false;
    clearTimeout(this.#retry);
  }

  /** Grants the initial credit and notifies the page, once the broker has accepted the subscription. */
  begin(): void {
    if (this.#hasBegun || this.#isClosed) return;
    this.#hasBegun = true;
    this.#hasOlderTicket = false;
    this.#grant((this.#options.credit ?? 1000) - this.#unhandled);
    callPage(() => this.#options.onConnection?.(true));
  }

  /** Resets the backoff to its minimum, once the subscription works. */
  resetBackoff(): void {
    this.#failures = 0;
    this.#socket?.resetBackoff();
  }

  /** Grants the credit for `count` records again after `use` has settled. */
  async deliver(count: number, use: () => unknown): Promise<void> {
    this.#unhandled += count;
    try {
      await use();
    } finally {
      this.#unhandled -= count;
      this.#grant(count);
    }
  }

  subscribe(): void {
    const socket = this.#socket;
    if (this.#isClosed || this.id !== undefined || !socket?.isOpen) return;
    const id = socket.takeId();
    try {
      socket.send(this.#reader.request(id));
    } catch (error) {
      const detail = `\`params\` and \`filterConfig\` must be JSON: ${String(error)}`;
      return this.end({ status: 400, code: 'invalid-json', detail, retryable: false });
    }
    this.id = id;
    this.#renewals = socket.renewals;
  }

  receive(frame: Frame): void {
    if (frame.type !== 'error') callPage(() => this.#reader.handle(frame));
    else if (this.#socket) this.#fail(frame.problem, this.#socket);
  }

  interrupt(): void {
    this.forget();
    if (!this.#isClosed) callPage(() => this.#options.onConnection?.(false));
  }

  end(problem: Problem): void {
    if (this.#isClosed) return;
    this.close('error');
    callPage(() => (this.#options.onError ?? throwProblem)(problem));
  }

  #grant(records: number) {
    if (this.#hasBegun && records > 0) this.send({ type: 'credit', records });
  }

  #fail(problem: Problem, socket: Socket) {
    // A `credit` or a `sync` has crossed the end of the subscription, whose last frames are still to come.
    if (problem.code === 'unknown-subscription') return;
    this.forget();
    // A renewed ticket ends a query whose parameters have changed. If the cause is a lost permission, the 403 comes again.
    if (problem.status === 403 && this.#renewals !== socket.renewals) {
      this.subscribe();
    } else if (problem.status === 403 && this.#hasOlderTicket) {
      this.#hasOlderTicket = false;
      void socket.renewTicket().then(() => this.subscribe());
    } else if (this.#reader.canStartAgain?.(problem) || problem.retryable) {
      this.#retry = setTimeout(() => this.subscribe(), backoffMs(this.#failures++));
      callPage(() => this.#options.onConnection?.(false));
    } else {
      this.end(problem);
    }
  }
}

export function throwProblem({ status, code, detail }: Problem): never {
  throw new Error(`${status} ${code}: ${detail}`);
}
