// The cluster's metric samples of the last 15 minutes. Their stream also shows whether the broker responds.

import type { Schemas } from '../api/client';
import { session } from './session.svelte';

/** A metric sample. Here, its `broker` and `topics` are the sums over all nodes. */
export type Sample = Schemas['Sample'];

/** Selects a number of a sample. Samples leave out idle objects, so `undefined` counts as 0. */
export type Metric = (sample: Sample) => number | null | undefined;

const SAMPLES_MAX = 900;
/** Rates are means over this many samples, so that slow topics do not jump between 0 and 1. */
const RATE_SAMPLES = 5;
const SILENCE_MS_MAX = 15_000;
const RETRY_MS_MAX = 5000;

class Samples {
  /** The samples, oldest first, one for each second. */
  all = $state.raw<Sample[]>([]);
  readonly latest = $derived(this.all.at(-1));
  /** The time of the next attempt while the connection is lost. */
  retryAt = $state<number>();
  /** When a lost connection last came back. */
  reconnectedAt = $state<number>();

  #received: Sample[] = [];
  #source?: EventSource;
  #failures = 0;
  #timer?: number;
  #publishTimer?: number;

  /** The recent values of a gauge, such as a lag. */
  series(metric: Metric, seconds = SAMPLES_MAX): number[] {
    return this.all.slice(-seconds).map((sample) => metric(sample) ?? 0);
  }

  /** The recent per-second rates of a counter. */
  rates(metric: Metric, seconds = SAMPLES_MAX): number[] {
    const rates = this.series(
      (sample) => ((metric(sample) ?? 0) * 1000) / (sample.interval_ms || 1000),
      seconds + RATE_SAMPLES,
    );
    return rates
      .map((_, index) => mean(rates.slice(Math.max(0, index + 1 - RATE_SAMPLES), index + 1)))
      .slice(-seconds);
  }

  /** The current per-second rate of a counter. */
  rate(metric: Metric): number {
    return this.rates(metric, 1)[0] ?? 0;
  }

  /** Reopens the stream. A hidden tab only closes it, because all tabs together have only six connections. */
  connect(): void {
    this.#close();
    if (document.hidden) return;
    this.#source = new EventSource(`/v1/samples?after=${this.#received.at(-1)?.time ?? 0}`);
    this.#source.onmessage = ({ data }: MessageEvent<string>) => this.#receive(JSON.parse(data) as Sample);
    this.#source.onerror = () => {
      // An event stream hides its status, so only another request shows an ended session or a lost permission.
      session.check();
      this.#retryLater();
    };
    this.#expectSample();
  }

  /** Closes the stream, and forgets what it has sent. */
  clear(): void {
    this.#close();
    clearTimeout(this.#publishTimer);
    this.#received = [];
    this.all = [];
    this.retryAt = undefined;
  }

  #receive(sample: Sample) {
    if (this.retryAt) this.reconnectedAt = Date.now();
    this.retryAt = undefined;
    this.#failures = 0;
    this.#expectSample();
    // Plots have one value for each second, so they start again after a time without samples.
    if (sample.time - (this.#received.at(-1)?.time ?? 0) > SILENCE_MS_MAX) this.#received = [];
    const { broker, topics } = sample.cluster ?? sample;
    if (this.#received.push({ ...sample, broker, topics }) > SAMPLES_MAX) this.#received.shift();
    // The history arrives as a burst of events. Draw it once.
    clearTimeout(this.#publishTimer);
    this.#publishTimer = window.setTimeout(() => (this.all = [...this.#received]), 20);
  }

  #expectSample() {
    clearTimeout(this.#timer);
    this.#timer = window.setTimeout(() => this.#retryLater(), SILENCE_MS_MAX);
  }

  #retryLater() {
    this.#close();
    const waitMs = Math.min(RETRY_MS_MAX, 1000 * ++this.#failures);
    this.retryAt = Date.now() + waitMs;
    this.#timer = window.setTimeout(() => this.connect(), waitMs);
  }

  #close() {
    clearTimeout(this.#timer);
    this.#source?.close();
  }
}

export const samples = new Samples();

export function nodeMetric(id: number, field: 'records_in' | 'records_out'): Metric {
  return ({ broker, cluster }) =>
    (cluster ? cluster.nodes.find(({ node }) => node === id)?.broker : broker)?.[field];
}

export function topicMetric(name: string, field: 'records_in' | 'records_out'): Metric {
  return (sample) => sample.topics.find(({ topic }) => topic === name)?.[field];
}

export function groupMetric(name: string, field: 'lag' | 'committed'): Metric {
  return (sample) => sample.groups.find(({ group }) => group === name)?.[field];
}

export function processorMetric(
  name: string,
  field: 'lag' | 'records_in' | 'records_out' | 'errors',
): Metric {
  return (sample) => sample.processors.find(({ processor }) => processor === name)?.[field];
}

function mean(values: number[]): number {
  return values.reduce((sum, value) => sum + value, 0) / values.length;
}
