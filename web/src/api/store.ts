// The state of object storage, and how the bytes of partitions are divided between it and local disks.

import { sum } from '../collections';
import { api, unwrap, type Schemas } from './client';
import { countBytes } from './topics';

export type Store = Schemas['Store'];
export type Usage = Pick<Schemas['StoreTotals'], 'local_bytes' | 'store_bytes' | 'pending_bytes'>;

/**
 * The polling interval for the state of object storage. Each poll calls object storage, and cloud providers
 * charge for calls.
 */
export const STORE_POLL_MS = 10_000;

const FAULTS: Partial<Record<Store['state'], string>> = {
  failing: 'Uploads or garbage collection in object storage are failing',
  damaged: 'Object storage has missing or damaged objects',
  unavailable: 'Object storage is unavailable',
  'taken-over': 'Another cluster has taken over the object storage',
};

export function readStore(): Promise<Store> {
  return unwrap(api.GET('/v1/store'));
}

export function usageOf(partitions: Schemas['Partition'][]): Usage {
  return {
    local_bytes: countBytes(partitions),
    store_bytes: sum(partitions, ({ tier }) => tier?.bytes ?? 0),
    pending_bytes: sum(partitions, ({ tier }) => tier?.pending_bytes ?? 0),
  };
}

/**
 * The bytes of all records, each counted once. Records that are uploaded and still on disk are in both
 * `local_bytes` and `store_bytes`.
 */
export function totalBytes({ local_bytes, store_bytes, pending_bytes }: Usage): number {
  return Math.max(local_bytes, store_bytes + pending_bytes);
}

export function hasTier({ partitions }: Schemas['Topic']): boolean {
  return partitions.some(({ tier }) => tier);
}

/** What is wrong with object storage, as a title. */
export function faultOf({ state }: Store): string | undefined {
  return FAULTS[state];
}

/** Whether object storage accepts no writes at all from this cluster. */
export function isStopped({ state }: Store): boolean {
  return state === 'unavailable' || state === 'taken-over';
}
