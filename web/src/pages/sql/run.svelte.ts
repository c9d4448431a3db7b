// One request to run SQL, as reactive state.

import { ApiError, type Schemas } from '../../api/client';
import { streamLines } from './requests';
import { ResultBuilder, type Result } from './result';
import { divideAt, rangeOf } from './text';

/**
 * The pause between two draws. The page does not read during the pause, which applies backpressure to a fast
 * query at the broker.
 */
const DRAW_MS = 30;

/** An `UPDATE` or a `DELETE` that has a warning, and waits for the user. */
export interface Question {
  statement: string;
  problem: Schemas['Problem'];
  answer: (agrees: boolean) => void;
}

export class Run {
  /** The result so far; `undefined` until the broker has planned the last statement. */
  result = $state.raw<Result>();
  error = $state.raw<ApiError>();
  question = $state.raw<Question>();
  state = $state<'running' | 'ended' | 'stopped' | 'cancelled'>('running');
  readonly #builder = new ResultBuilder();
  readonly #abort = new AbortController();

  constructor(readonly request: Schemas['SqlRequest']) {
    void this.#read();
  }

  stop(): void {
    if (this.state === 'running') this.state = 'stopped';
    this.#abort.abort();
  }

  async #read() {
    const { signal } = this.#abort;
    try {
      await this.#runStatements();
      if (this.result?.kind && !this.result.hasEnded)
        throw new ApiError('The response ended before the query did.');
    } catch (error) {
      if (!signal.aborted) this.error = ApiError.from(error);
    }
    if (!signal.aborted && this.state === 'running') this.state = 'ended';
  }

  /**
   * Runs the statements, and asks the user about each suspicious change. The statements before that change
   * have already run, so the next requests have only the change and the rest.
   */
  async #runStatements() {
    let sql: string | undefined = this.request.sql;
    while (sql !== undefined) {
      try {
        return await this.#send({ ...this.request, sql, strict_changes: hasChange(sql) || undefined });
      } catch (error) {
        const { problem } = ApiError.from(error);
        const range = rangeOf(sql, problem);
        if (problem?.code !== 'suspicious-change' || !range) throw error;
        if (!(await this.#ask(sql.slice(range.from, range.to), problem))) return;
        const { statement, rest } = divideAt(sql, range);
        await this.#send({ ...this.request, sql: statement });
        sql = rest;
      }
    }
  }

  async #ask(statement: string, problem: Schemas['Problem']): Promise<boolean> {
    const agrees = await new Promise<boolean>((answer) => (this.question = { statement, problem, answer }));
    this.question = undefined;
    if (!agrees) this.state = 'cancelled';
    return agrees;
  }

  async #send(request: Schemas['SqlRequest']) {
    for await (const lines of streamLines(request, this.#abort.signal)) {
      try {
        const now = Date.now();
        for (const line of lines) this.#builder.add(line, now);
      } finally {
        this.result = this.#builder.build();
      }
      if (this.result.isCut && !this.result.push) return this.stop();
      if (!document.hidden) await new Promise((resolve) => setTimeout(resolve, DRAW_MS));
    }
  }
}

/** Whether the text may have a statement to which `strict_changes` applies. */
function hasChange(sql: string): boolean {
  return /\b(update|delete)\b/i.test(sql);
}
