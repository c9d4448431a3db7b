// The entries of the audit topic. The broker writes them itself, so unlike payloads they can become JavaScript values.

import type { StoredRecord } from '../../records/payload';

export const AUDIT_TOPIC = '__audit';

export interface Entry {
  time: number;
  /** The principal that acted; `null` if authentication failed. */
  principal: string | null;
  /** The user for whom a ticket was made. */
  subject?: string;
  credential: string | null;
  address: string | null;
  action: string;
  resource: string;
  outcome: 'done' | 'denied';
  request_id: string | null;
  /** The number of events in the entry. Logins and rejections are aggregated over a minute. */
  count: number;
}

export function entryOf({ value_text }: Pick<StoredRecord, 'value_text'>): Entry {
  return JSON.parse(value_text ?? '{}') as Entry;
}

export interface EntryFilter {
  /** The search text. Each of its words must occur in some field of an entry. */
  search?: string;
  principal?: string;
  outcome?: string;
}

export function matches(entry: Entry, { search = '', principal, outcome }: EntryFilter): boolean {
  if ((principal && entry.principal !== principal) || (outcome && entry.outcome !== outcome)) return false;
  const fields = [
    entry.principal,
    entry.subject,
    entry.credential,
    entry.address,
    entry.action,
    entry.resource,
    entry.request_id,
  ];
  const text = fields.join('\n').toLowerCase();
  return search
    .toLowerCase()
    .split(/\s+/)
    .every((word) => text.includes(word));
}
