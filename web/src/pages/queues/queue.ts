// The state of a queue in words, and the commands of a worker.

import type { Queue } from '../../api/lists';
import { plural, quoteForShell } from '../../format';

export const DEAD_LETTER_TOPIC = 'errors.deadletterqueue.topic.name';
export const DELIVERY_LIMIT = 'share.delivery.count.limit';
export const LOCK_DURATION = 'share.record.lock.duration.ms';

export const ORDERS = { none: 'none: the most parallel work', key: 'by key: one record of a key at a time' };

/** The status of a queue. `text` is for lists, and `title` for the top of a page. */
export function statusOf({ name, paused, waiting, lag, locked }: Queue) {
  if (paused) return { kind: 'waiting', text: 'paused', title: `${name} is paused` } as const;
  if (waiting) return { kind: 'waiting', text: 'waiting', title: `Delivery of ${name} waits` } as const;
  if (lag === 0) return { kind: 'idle', text: 'no lag', title: `${name} has finished all records` } as const;
  const title = `${name} has ${plural(lag, 'unfinished record')}`;
  return locked > 0
    ? ({ kind: 'running', text: 'at work', title } as const)
    : ({ kind: 'idle', text: 'nothing locked', title } as const);
}

/** Why a queue is paused or waits, as a sentence. */
export function whyWaiting({ paused, waiting }: Queue): string | undefined {
  if (paused) return 'Its records wait until you resume it.';
  return waiting ? `${waiting.charAt(0).toUpperCase()}${waiting.slice(1).replace(/\.$/, '')}.` : undefined;
}

/** The curl command for a call of a worker. `login` has the options that send a token. */
export function curlOf(queue: string, call: 'receive' | 'acknowledge', body: object, login: string): string {
  const address = `${location.origin}/v1/queues/${encodeURIComponent(queue)}/${call}`;
  const data = quoteForShell(JSON.stringify(body));
  return `curl ${quoteForShell(address)}${login} \\\n  -H 'Content-Type: application/json' \\\n  -d ${data}`;
}
