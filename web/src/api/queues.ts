// Reads of queues that several pages need.

import { api, unwrap } from './client';
import type { Queue } from './lists';

/** Each check is a request, so only the webhooks with the highest lag are checked. */
const CHECKED_WEBHOOKS_MAX = 10;
/** The number of consecutive failures from which a webhook is reported as failing. */
const FAILURES_MIN = 5;

export function readQueue(queue: string) {
  return unwrap(api.GET('/v1/queues/{queue}', { params: { path: { queue } } }));
}

/**
 * Reports the failures of a webhook as the reason why its queue waits, unless the broker reports a backoff.
 */
export function addWebhookFailures(queues: Queue[]): Promise<Queue[]> {
  const checked = queues
    .filter(({ has_webhook, lag, waiting }) => has_webhook && lag > 0 && !waiting)
    .sort((a, b) => b.lag - a.lag)
    .slice(0, CHECKED_WEBHOOKS_MAX);
  return Promise.all(queues.map(async (queue) => (checked.includes(queue) ? addFailure(queue) : queue)));
}

async function addFailure(queue: Queue): Promise<Queue> {
  const params = { path: { queue: queue.name } };
  // If this request fails, the page still shows the queue.
  const failure = (await api.GET('/v1/queues/{queue}/webhook', { params })).data?.last_error;
  if (!failure || failure.failures_in_a_row < FAILURES_MIN) return queue;
  return { ...queue, waiting: `Its webhook fails: ${failure.reason}` };
}
