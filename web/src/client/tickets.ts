// The ticket that all readers and writers with the same `url` and `ticket` share, and when the page is asked for a new one.

import { addressOf } from './broker';
import type { BrokerOptions, Problem } from './types/levada';

/**
 * The number of new tickets that must get a 401 before the failure is final. The page's function can return
 * an expired ticket from a cache, so one is not enough.
 */
export const REJECTIONS_MAX = 2;
export const LOGGED_OUT: Problem = {
  status: 401,
  code: 'unauthenticated',
  detail: 'the page has no ticket for this user; log in again',
  retryable: false,
};
const TICKET = /^lvt_[\w.-]+$/;
/** The minimum time between renewals, so that clock skew cannot make the page ask for tickets in a loop. */
const RENEWAL_MS_MIN = 10_000;

/**
 * The result of asking the page for a ticket: `null` if the user has logged out, and `undefined` if the
 * page's function has failed but may work later.
 */
type Answer = string | null | undefined;

export class Tickets {
  static readonly #inUse = new Set<Tickets>();

  readonly #broker: string;
  readonly #source: BrokerOptions['ticket'];
  readonly #users = { reader: 0, writer: 0 };
  #current?: string;
  #asking?: Promise<Answer>;
  #renewal?: ReturnType<typeof setTimeout>;

  /**
   * Returns the shared tickets for these options. Each call needs a `release`. No ticket outlives its last
   * reader or writer, because another user may have logged in by then.
   */
  static acquire(options: BrokerOptions, role: 'reader' | 'writer'): Tickets {
    const broker = addressOf(options, '');
    const tickets =
      [...Tickets.#inUse].find((it) => it.#broker === broker && it.#source === options.ticket) ??
      new Tickets(broker, options.ticket);
    Tickets.#inUse.add(tickets);
    tickets.#users[role]++;
    if (role === 'writer' && tickets.isRenewable) {
      if (tickets.#current) tickets.#planRenewal();
      else queueMicrotask(() => tickets.#users.writer > 0 && void tickets.get());
    }
    return tickets;
  }

  private constructor(broker: string, source: BrokerOptions['ticket']) {
    this.#broker = broker;
    this.#source = source;
    if (typeof source === 'string' && TICKET.test(source)) this.#current = source;
  }

  /** Whether requests need a ticket. False if the page uses its cookie, or no authentication. */
  get isNeeded(): boolean {
    return Boolean(this.#source);
  }

  get isRenewable(): boolean {
    return typeof this.#source === 'function';
  }

  get current(): string | undefined {
    return this.#current;
  }

  release(role: 'reader' | 'writer'): void {
    this.#users[role]--;
    if (this.#users.writer === 0) clearTimeout(this.#renewal);
    if (this.#users.writer + this.#users.reader === 0) Tickets.#inUse.delete(this);
  }

  /** Returns the current ticket. It asks the page only if there is no ticket, or only the `old` one. */
  async get(old?: string): Promise<Answer> {
    if (this.#current && this.#current !== old) return this.#current;
    return (this.#asking ??= this.#ask().then((answer) => {
      this.#asking = undefined;
      if (answer !== undefined) this.#current = answer ?? undefined;
      if (answer === null) clearTimeout(this.#renewal);
      else this.#planRenewal();
      return answer;
    }));
  }

  /** Forgets a ticket that the broker has rejected. */
  discard(ticket: string | undefined): void {
    if (this.#current === ticket) this.#current = undefined;
  }

  async #ask(): Promise<Answer> {
    const source = this.#source;
    try {
      const answer = typeof source === 'function' ? await source() : source;
      if (answer === null || (typeof answer === 'string' && TICKET.test(answer))) return answer;
      throw new Error(
        'expected the field `ticket` of a response of POST /v1/tickets, or null after a logout',
      );
    } catch (error) {
      console.warn('levada.js: the function `ticket` failed, and is called again:', error);
      return undefined;
    }
  }

  /**
   * Schedules the renewal of a writer's ticket, which must always be valid because a closing page has no time
   * to ask. A reader needs no timer: the broker reminds it.
   */
  #planRenewal() {
    clearTimeout(this.#renewal);
    if (this.#users.writer === 0 || !this.isRenewable) return;
    const leftMs = (expiryOf(this.#current ?? '') ?? 0) - Date.now();
    this.#renewal = setTimeout(() => void this.get(this.#current), Math.max(RENEWAL_MS_MIN, leftMs * 0.8));
  }
}

/** When a ticket expires, in milliseconds since 1970. The ticket's form is `lvt_CLAIMS.SIGNATURE`. */
function expiryOf(ticket: string): number | undefined {
  const claims = ticket.slice('lvt_'.length, ticket.indexOf('.')).replaceAll('-', '+').replaceAll('_', '/');
  try {
    return (JSON.parse(atob(claims)) as { login?: { expires?: number } }).login?.expires;
  } catch {
    return undefined;
  }
}
