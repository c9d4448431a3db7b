// What readers and writers of levada.js share: the broker's address, tickets, and the wait before a retry.

import type { BrokerOptions, Problem } from './types/levada';

const RETRY_MS_MIN = 250;
export const RETRY_MS_MAX = 5000;
const TICKET = /^lvt_[\w.-]+$/;

/** The URL of a path below `/v1/`. */
export function addressOf({ url = location.origin }: BrokerOptions, path: string): string {
  const broker = new URL(url);
  return new URL(`${broker.pathname.replace(/(\/v1(\/ws)?)?\/*$/, '')}/v1/${path}`, broker).href;
}

/** Asks the page for a ticket. After a failure, this writes a warning and returns nothing. */
export async function getTicket({ ticket }: BrokerOptions): Promise<string | undefined> {
  try {
    const text = typeof ticket === 'function' ? await ticket() : ticket;
    if (typeof text === 'string' && TICKET.test(text)) return text;
    throw new Error('expected the field `ticket` of a response of POST /v1/tickets');
  } catch (error) {
    console.warn('levada.js: the function `ticket` failed, and is called again:', error);
    return undefined;
  }
}

/** When a ticket expires, in milliseconds since 1970. The ticket's form is `lvt_CLAIMS.SIGNATURE`. */
export function expiryOf(ticket: string): number | undefined {
  const claims = ticket.slice('lvt_'.length, ticket.indexOf('.')).replaceAll('-', '+').replaceAll('_', '/');
  try {
    return (JSON.parse(atob(claims)) as { login?: { expires?: number } }).login?.expires;
  } catch {
    return undefined;
  }
}

/** The random part spreads the clients of a restarted broker over time. */
export function backoffMs(failures: number): number {
  return Math.min(RETRY_MS_MAX, RETRY_MS_MIN * 2 ** failures) * (0.5 + Math.random() / 2);
}

export function noBroker(address: string): Problem {
  const detail = `${address} does not exist; \`url\` must be the address of the broker, with its path`;
  return { status: 404, code: 'not-found', detail, retryable: false };
}
