// The forecast of a group or a processor, in a few words. The broker itself writes its whole sentences.

import type { Schemas } from './api/client';
import { formatSpan } from './format';

export type Forecasted = Pick<Schemas['GroupDescription'], 'catch_up_ms' | 'loss_in_ms' | 'forecast'>;

/**
 * A loss that is forecast within this time becomes the title of a page. Every stopped reader loses records
 * some day, so a later loss does not.
 */
const URGENT_MS = 24 * 3_600_000;

export function describeForecast({ catch_up_ms, loss_in_ms, forecast }: Forecasted): string {
  if (loss_in_ms !== null)
    return `loses records ${loss_in_ms < 1000 ? 'now' : `in ${formatSpan(loss_in_ms)}`}`;
  if (forecast?.state !== 'known') return forecast?.state === 'measuring' ? 'measuring' : 'unknown';
  if (catch_up_ms === null) return 'never catches up';
  return catch_up_ms < 1000 ? 'keeps up' : `catches up in ${formatSpan(catch_up_ms)}`;
}

/** The readers that lose records soon, the soonest first. */
export function findUrgent<Reader extends Forecasted>(readers: Reader[]): Reader[] {
  return readers
    .filter(({ loss_in_ms }) => loss_in_ms !== null && loss_in_ms < URGENT_MS)
    .sort((a, b) => (a.loss_in_ms ?? 0) - (b.loss_in_ms ?? 0));
}
