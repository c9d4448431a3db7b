// What the readers and writers of levada.js share: the broker's address, the retry backoff, and calls to the
// page's callbacks.

import type { BrokerOptions, Problem } from './types/levada';

const RETRY_MS_MIN = 250;
export const RETRY_MS_MAX = 5000;

/** The URL of a path below `/v1/`. Throws a `TypeError` if `url` is not a valid address. */
export function addressOf({ url = '/' }: BrokerOptions, path: string): string {
  try {
    const broker = new URL(url, globalThis.location?.href);
    return new URL(`${broker.pathname.replace(/(\/v1(\/ws)?)?\/*$/, '')}/v1/${path}`, broker).href;
  } catch {
    throw new TypeError(`levada.js: ${noBroker(url).detail}`);
  }
}

/**
 * Calls a callback of the page. An error that it throws is reported as uncaught, but does not interrupt the
 * caller.
 */
export function callPage(call: () => unknown): void {
  try {
    call();
  } catch (error) {
    queueMicrotask(() => {
      throw error;
    });
  }
}

/**
 * The delay before a retry: exponential backoff with jitter, which spreads the clients of a restarted broker
 * over time.
 */
export function backoffMs(failures: number): number {
  return Math.min(RETRY_MS_MAX, RETRY_MS_MIN * 2 ** failures) * (0.5 + Math.random() / 2);
}

export function noBroker(address: string): Problem {
  const detail = `${address} does not exist; \`url\` must be the address of the broker, with its path`;
  return { status: 404, code: 'not-found', detail, retryable: false };
}
