// Requests as reactive state: a `Resource` reads, an `Action` changes something.

import { untrack } from 'svelte';
import { ApiError } from '../api/client';
import { session } from './session.svelte';

const RETRY_MS = 2000;

/**
 * Data of a component; create it while the component starts.
 *
 * It loads again when state changes that `load` reads before its first `await`, every `everyMs` while the tab is
 * visible, and after a temporary error. The last value stays until the next one arrives. Without a permission it
 * does not poll, and waits for a change of the user's grants.
 */
export class Resource<T> {
  value = $state.raw<T>();
  error = $state.raw<ApiError>();
  #revision = $state(0);

  constructor(load: (signal: AbortSignal) => Promise<T>, everyMs?: number) {
    $effect(() => {
      void this.#revision;
      const abort = new AbortController();
      void this.#load(load, abort.signal, everyMs);
      return () => abort.abort();
    });
    $effect(() => {
      void session.permissions;
      untrack(() => this.error?.isDenied && this.refresh());
    });
  }

  refresh(): void {
    this.#revision += 1;
  }

  async #load(load: (signal: AbortSignal) => Promise<T>, signal: AbortSignal, waitMs?: number) {
    try {
      const value = await load(signal);
      if (signal.aborted) return;
      this.value = value;
      this.error = undefined;
    } catch (error) {
      if (signal.aborted) return;
      this.error = ApiError.from(error);
      if (this.error.isDenied) return;
      if (this.error.problem?.retryable ?? true) waitMs = RETRY_MS;
    }
    if (waitMs === undefined) return;
    const timer = setInterval(() => {
      if (!document.hidden) this.refresh();
    }, waitMs);
    signal.addEventListener('abort', () => clearInterval(timer));
  }
}

/** Work that the user starts, one run at a time. */
export class Action {
  busy = $state(false);
  error = $state.raw<ApiError>();

  /** Runs the work, and returns whether it succeeded. */
  async run(work: () => Promise<unknown>): Promise<boolean> {
    if (this.busy) return false;
    this.busy = true;
    this.error = undefined;
    try {
      await work();
      return true;
    } catch (error) {
      this.error = ApiError.from(error);
      return false;
    } finally {
      this.busy = false;
    }
  }
}
