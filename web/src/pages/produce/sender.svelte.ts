// Sends many records in a series of requests, with progress. A stop waits for the current request, so counts are exact.

import { api, ApiError, rawBody, unwrap, type Schemas } from '../../api/client';
import { Action } from '../../state/resource.svelte';
import { encodeBody, type Draft } from './draft';
import { readLines } from './ndjson';

const BATCH_CHARACTERS = 256 * 1024;
const REJECTIONS_SHOWN = 20;
const PACE_MS = 100;

export class Sender extends Action {
  topic = $state<string>();
  stored = $state(0);
  rejected = $state(0);
  /** The first rejected records. */
  rejections = $state<string[]>([]);
  /** From 0 to 1. */
  progress = $state(0);
  last = $state.raw<Schemas['Placement']>();
  stopped = $state(false);

  /** Without `perSecond` it sends as fast as the broker responds. */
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

  async sendFile(topic: string, file: Blob, toRecord: (line: string) => string): Promise<void> {
    await this.#send(topic, async () => {
      for await (const { lines, bytes } of readLines(file)) {
        if (this.stopped) return;
        const body = rawBody(lines.map(({ text }) => `${toRecord(text)}\n`).join(''), 'application/x-ndjson');
        const params = { path: { topic }, query: { results: 'refused' as const } };
        const response = await unwrap(
          api.POST('/v1/topics/{topic}/records', { params, parseAs: 'text', ...body }),
        );
        for (const text of response.trim().split('\n')) {
          const result = JSON.parse(text) as Schemas['LineAnswer'];
          if ('done' in result) {
            this.stored += result.accepted;
            if (result.problem) throw ApiError.from(result.problem);
          } else if ('problem' in result) {
            this.#reject(`Line ${lines[result.line - 1]?.number}`, result.problem);
          }
        }
        this.progress = bytes / file.size;
      }
    });
  }

  #send(topic: string, work: () => Promise<void>) {
    return this.run(() => {
      this.topic = topic;
      this.stored = this.rejected = this.progress = 0;
      this.rejections = [];
      this.last = undefined;
      this.stopped = false;
      return work();
    });
  }

  async #sendRecords(topic: string, body: string, firstNumber: number) {
    const { records } = await unwrap(
      api.POST('/v1/topics/{topic}/records', { params: { path: { topic } }, ...rawBody(body) }),
    );
    for (const [index, { problem }] of records.entries()) {
      if (problem) this.#reject(`Record ${firstNumber + index}`, problem);
      else this.stored += 1;
    }
    this.last = records.at(-1);
  }

  #reject(place: string, problem: Schemas['Problem']) {
    if (++this.rejected <= REJECTIONS_SHOWN) this.rejections.push(`${place}: ${problem.detail}`);
  }
}
