// The newest records of a topic, live. However fast they arrive, the page changes at most five times a second.

import { ApiError } from '../api/client';
import { subscribe, type Subscription } from '../client/levada';
import { parseFilter, type Filter } from '../records/filter';
import type { StoredRecord } from '../records/payload';
import { interleave, keepLast } from '../records/rows';
import { session } from './session.svelte';

const DRAW_MS = 200;
/** The maximum number of records between two draws. It limits a page to 20,000 records a second. */
const CREDIT = 4000;

export class Tail {
  /** The records to show, newest first. */
  rows = $state.raw<StoredRecord[]>([]);
  /** How many rows the last draw added after the history was read. */
  fresh = $state(0);
  /** The number of matching records that arrived during the pause. */
  waiting = $state(0);
  counts = $state.raw({ received: 0, matched: 0, dropped: 0, removed: 0, lag: 0 });
  /** Whether the tail has reached the end of the topic at least once. */
  caughtUp = $state(false);
  error = $state.raw<ApiError>();

  readonly #topic: string;
  /** Where to subscribe from: first the start position, and then the cursor after the received records. */
  #from: string;
  readonly #filter: Filter;
  #subscription?: Subscription;
  #counts = { ...this.counts };
  #pending: StoredRecord[] = [];
  #matchedAtDraw = 0;
  #reachedEnd = false;
  #paused = false;
  #nextDraw?: Promise<void>;

  constructor(topic: string, from: string, filter = parseFilter()) {
    this.#topic = topic;
    this.#from = from;
    this.#filter = filter;
  }

  /** Subscribes to the topic. `resumes` is true if the tail continues after a session has ended. */
  start(resumes = false): void {
    const droppedEarlier = this.#counts.dropped;
    this.#subscription = subscribe({
      topics: [this.#topic],
      from: this.#from,
      format: 'text',
      filter: this.#filter.module?.reference,
      filterConfig: this.#filter.module?.config,
      credit: CREDIT,
      onRecords: (records) => this.#receive(records),
      onProgress: ({ cursor, lag, dropped }) => {
        [this.#from, resumes] = [cursor, false];
        Object.assign(this.#counts, { lag, dropped: droppedEarlier + dropped });
        this.#reachedEnd ||= lag === 0;
        if (this.#reachedEnd && !this.caughtUp) this.#draw();
        else void this.#drawSoon();
      },
      onGap: ({ from, to }) => (this.#counts.removed += to - from),
      onConnection: (connected) => {
        if (!connected) session.check();
      },
      onError: (problem) => {
        session.check();
        // The user may have logged in again. A new connection has the new cookie.
        if (problem.status === 401 && !resumes) this.start(true);
        else this.error = ApiError.from(problem);
      },
    });
  }

  stop(): void {
    this.#subscription?.close();
  }

  /**
   * Pauses or resumes the tail. A pause freezes the rows, but reading continues, so that the count of waiting
   * records is exact even with a filter.
   */
  setPaused(paused: boolean): void {
    this.#paused = paused;
    if (!paused) void this.#drawSoon();
  }

  #receive(records: StoredRecord[]): Promise<void> {
    const matching = records.filter(this.#filter.matches);
    this.#counts.received += records.length;
    this.#counts.matched += matching.length;
    this.#pending.push(...matching);
    return this.#drawSoon();
  }

  #drawSoon(): Promise<void> {
    return (this.#nextDraw ??= new Promise((resolve) => setTimeout(resolve, DRAW_MS)).then(() => {
      this.#nextDraw = undefined;
      this.#draw();
    }));
  }

  #draw() {
    this.#pending = keepLast(interleave(this.#pending));
    // A page that opens with a selected record is paused from the start, and still needs its first rows.
    const frozen = this.#paused && (this.caughtUp || this.rows.length > 0);
    if (!frozen && this.#pending.length > 0) {
      const all = this.rows.toReversed().concat(this.#pending);
      // The history arrives partition by partition. Later records always go to the top.
      this.rows = keepLast(this.caughtUp ? all : interleave(all)).reverse();
      this.fresh = this.caughtUp ? this.#pending.length : 0;
      this.#pending = [];
      this.#matchedAtDraw = this.#counts.matched;
    }
    this.waiting = this.#counts.matched - this.#matchedAtDraw;
    this.counts = { ...this.#counts };
    this.caughtUp = this.#reachedEnd;
  }
}

/** The start position that yields about the `count` newest records of a topic. */
export function tailOf(count: number, partitions: number): string {
  return `tail:${Math.ceil(count / partitions)}`;
}
