// The types of testing.js.

import type { JsonRecord, Reaction, RecordEvent, StatefulExport } from './levada.js';

/** The clock and the random seed of a call. */
export interface CallOptions {
  timeMs?: number;
  seed?: number | bigint;
}

/** A group of a call. `places` are the indexes of its records in the batch. */
export interface TestGroup {
  key: string;
  window?: { startMs: number; endMs: number };
  accumulators?: readonly unknown[];
  places?: readonly number[];
}

/** An event. Without `record`, it is that of a timer. */
export type TestEvent = Omit<RecordEvent, 'source' | 'record'> & { source?: string; record?: Partial<JsonRecord> };

/** Writes the input of a partitioner, for records with these keys. */
export function keys(all: readonly (string | null)[], options?: CallOptions & { topic?: string }): Uint8Array;

/** Writes a batch for an aggregator, for records with these values. */
export function batch(values: readonly (string | null)[], options?: CallOptions & { topic?: string }): Uint8Array;

/** Writes groups for an aggregator. */
export function groups(all: readonly TestGroup[], options?: CallOptions): Uint8Array;

/** Reads the results of an aggregator. A group without a row is undefined. */
export function answers(bytes: Uint8Array): any[];

/** Gives events to a stateful module, and returns a result for each event. */
export function handle(stateful: StatefulExport, events: readonly TestEvent[], options?: CallOptions): (Reaction & { timer?: number | null })[];

/** Returns the states that a stateful module makes from those of another state version. */
export function migrate(stateful: StatefulExport, fromVersion: number, states: readonly unknown[]): any[];
