// Sends many records in a series of requests, with progress. A stop waits for the current request, so counts are exact.

import { api, ApiError, rawBody, unwrap, type Schemas } from '../../api/client';
import { Action } from '../../state/resource.svelte';
import { encodeBody, type Draft } from './draft';
import { sendFile, type Tally, type Upload } from './upload';

const BATCH_CHARACTERS = 256 * 1024;
const REJECTIONS_SHOWN = 20;
const PACE_MS = 100;

export class Sender extends Action implements Tally {
  topic = $state<string>();
  stored = $state(0);
  rejected = $state(0);
  /** The reasons for the first rejected records. */
  rejections = $state<string[]>([]);
  notes = $state<string[]>([]);
  /** The progress, from 0 to 1. */
  progress = $state(0);
  last = $state.raw<Schemas['Placement']>();
  stopped = $state(false);

  /**
   * Sends `total` records made from a draft. Without `perSecond`, it sends as fast as the broker responds.
   */
  async sendDraft(topic: string, draft: Draft, total: number, perSecond?: number | null): Promise<void> {
    const batchMax = Math.ceil(BATCH_CHARACTERS / encodeBody(draft, 1, 1).length);
    const startedAt = performance.now();
    await this.#send(topic, async () => {
      for (let sent = 0; sent < total && !this.stopped;) {
        const due = perSecond ? 1 + Math.floor(((performance.now() - startedAt) * perSecond) / 1000) : total;
        const count = Math.min(batchMax, Math.min(due, total) - sent);
        if (count > 0) await this.#sendRecords(topic, encodeBody(draft, sent + 1, count), sent + 1);
        sent += count;
        this.progress = sent / total;
        if (sent === due && sent < total) await new Promise((resolve) => setTimeout(resolve, PACE_MS));
      }
    });
  }

  async sendFile(upload: Upload): Promise<void> {
    await this.#send(upload.topic, () => sendFile(upload, this));
  }

  count(records: Schemas['Placement'][], describe: (index: number) => string): void {
    const failures = records.flatMap(({ problem }, index) =>
      problem ? `${describe(index)}: ${problem.detail}` : [],
    );
    for (const failure of failures) this.reject(failure);
    this.stored += records.length - failures.length;
    this.last = records.at(-1);
  }

  reject(reason: string): void {
    if (++this.rejected <= REJECTIONS_SHOWN) this.rejections.push(reason);
  }

  note(text: string): void {
    if (this.notes.length < REJECTIONS_SHOWN) this.notes.push(text);
  }

  /** Forgets the last result. */
  clear(): void {
    this.stored = this.rejected = this.progress = 0;
    this.topic = this.last = this.error = undefined;
    this.rejections = [];
    this.notes = [];
    this.stopped = false;
  }

  #send(topic: string, work: () => Promise<void>) {
    return this.run(() => {
      this.clear();
      this.topic = topic;
      return work();
    });
  }

  async #sendRecords(topic: string, body: string, firstNumber: number) {
    const { records } = await unwrap(
      api.POST('/v1/topics/{topic}/records', { params: { path: { topic } }, ...rawBody(body) }),
    ).catch((error: unknown) => {
      // If only some records are stored, the problem has the result of each.
      const records = ApiError.from(error).problem?.records as Schemas['Placement'][] | undefined;
      if (!records) throw error;
      return { records };
    });
    this.count(records, (index) => `Record ${firstNumber + index}`);
  }
}
