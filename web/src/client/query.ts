// Follows a SQL query, and gives the page only whole results: to its callbacks, and to the listeners of a store.

import { callPage } from './broker';
import { Channel, throwProblem } from './channel';
import { Rows } from './rows';
import type { Frame, SqlLine } from './socket';
import { CLOSED, NOT_LIVE, syncError, Syncs } from './syncs';
import type * as Api from './types/levada';
import type { Change, Header, Problem, QueryOptions, QueryState, Row } from './types/levada';

const WARNINGS_MAX = 20;
/** The problem codes of a query whose source is missing. */
const MISSING_NAME = ['invalid-sql', 'topic-not-found'];
/**
 * How long the queries of one `sync` wait for each other. After that, a disconnected query no longer freezes
 * the others.
 */
const HOLD_MS_MAX = 5000;

/** The key of a `Query` method that only this module may call. */
const SYNC_TOGETHER = Symbol();

export function query<R = Row>(options: QueryOptions<R>): Query<R> {
  return new Query(options);
}

export async function sync(...items: (Api.Query<unknown> | PromiseLike<unknown>)[]): Promise<void> {
  const queries = items.filter((item) => item instanceof Query);
  const writes = items.filter((item) => !(item instanceof Query));
  if (!writes.every((write) => 'then' in Object(write)))
    throw new TypeError(
      'sync takes queries and promises; of the result of useQuery, pass the member `query`',
    );
  await Query[SYNC_TOGETHER](queries, Promise.all(writes));
}

export class Query<R = Row> implements Api.Query<R> {
  readonly #rows: Rows<R>;
  readonly #listeners = new Set<{ notify: (state: QueryState<R>) => void }>();
  readonly #syncs = new Syncs();
  /**
   * One hold for each running call of the function `sync`. While the query has a hold, the page sees no
   * change.
   */
  readonly #holds = new Set<symbol>();
  /** The warnings about rounded numbers. They stay until the parameters change, because no version repeats them. */
  readonly #rounding = new Set<string>();
  #options: QueryOptions<R>;
  #state: QueryState<R> = { rows: [], warnings: [], isLoading: true, isFresh: false, isOld: false, ageMs: 0 };
  #published = this.#state;
  /** The state that the listeners were last notified of. */
  #notified = this.#state;
  /** The changes for the next call of `onRows`, if one is due. */
  #unseen?: Change<R>[];
  #channel?: Channel;
  /** Why the query is not running. Only `closed` persists when the parameters change. */
  #end?: 'closed' | 'failed' | 'complete';
  /** The last `columns` line. The page may still have the rows of an earlier one. */
  #columns?: SqlLine;
  #header?: Header;
  #cursor?: string;
  #missingName?: string;
  /** How far the current subscription has progressed. */
  #progress: 'requested' | 'planned' | 'has-rows' = 'requested';

  static async [SYNC_TOGETHER](queries: Query<unknown>[], written: Promise<unknown>): Promise<void> {
    const hold = Symbol();
    for (const query of queries) query.#holds.add(hold);
    const timer = setTimeout(() => Query.#release(queries, hold), HOLD_MS_MAX);
    try {
      await written;
      await Promise.all(queries.map((query) => query.#untilSynced()));
    } finally {
      clearTimeout(timer);
      Query.#release(queries, hold);
    }
  }

  /**
   * Releases a hold and publishes the state of the queries. Every callback of the page sees the new state in
   * all of them.
   */
  static #release(queries: Query<unknown>[], hold?: symbol) {
    for (const query of queries) {
      if (hold) query.#holds.delete(hold);
      query.#published = query.#state;
    }
    for (const query of queries) {
      query.#notify();
      callPage(() => query.#callOnRows());
    }
  }

  constructor(options: QueryOptions<R>) {
    this.#options = options;
    this.#rows = new Rows(options);
    if (options.onRows) this.#start();
  }

  get header(): Header | undefined {
    return this.#header ?? this.#columns;
  }

  get isCut(): boolean {
    return this.#rows.isCut;
  }

  /** The error message if the query is waiting because its last request named a missing source. */
  get missingName(): string | undefined {
    return this.#missingName;
  }

  get state(): QueryState<R> {
    return this.#published;
  }

  get params(): readonly unknown[] {
    return this.#options.params ?? [];
  }

  readonly subscribe = (notify: (state: QueryState<R>) => void): (() => void) => {
    notify(this.#published);
    const listener = { notify };
    this.#listeners.add(listener);
    this.#runIfWanted();
    return () => {
      this.#listeners.delete(listener);
      this.#runIfWanted();
    };
  };

  async sync(): Promise<void> {
    await this.#untilSynced();
    if (this.#holds.size > 0) Query.#release([this as Query<unknown>]);
  }

  setParams(params: unknown[]): void {
    if (this.#end === 'closed' || JSON.stringify(params) === JSON.stringify(this.params)) return;
    this.#options = { ...this.#options, params: [...params] };
    this.#channel?.close();
    this.#channel = this.#end = this.#columns = this.#cursor = this.#missingName = undefined;
    const warnings = this.#state.warnings.filter((detail) => !this.#rounding.has(detail));
    this.#rounding.clear();
    this.#setWarnings(warnings);
    const isOld = this.#header !== undefined;
    this.#set({ isOld, isLoading: !isOld, isFresh: false, ageMs: 0, error: undefined });
    this.#runIfWanted();
    this.#publish();
  }

  close(): void {
    this.#end = 'closed';
    this.#unseen = undefined;
    this.#syncs.reject(CLOSED);
    this.#stop();
  }

  async #untilSynced() {
    if (this.#end) throw syncError(this.#state.error ?? (this.#end === 'complete' ? NOT_LIVE : CLOSED));
    const synced = this.#syncs.add();
    this.#runIfWanted();
    this.#sendSync();
    try {
      await synced;
    } finally {
      this.#runIfWanted();
    }
  }

  #sendSync() {
    if (!this.#channel?.hasBegun) return;
    if (!this.#columns?.live) return this.#syncs.reject(NOT_LIVE);
    const number = this.#syncs.takeNumber();
    if (number !== undefined) this.#channel.send({ type: 'sync', number });
  }

  #runIfWanted() {
    if (this.#listeners.size === 0 && !this.#options.onRows && !this.#syncs.isWaiting) this.#stop();
    else if (!this.#channel && !this.#end) this.#start();
  }

  #start() {
    const options = {
      ...this.#options,
      onConnection: (isConnected: boolean) => {
        if (!isConnected) this.#markStale();
        this.#options.onConnection?.(isConnected);
      },
      onError: (problem: Problem) => this.#fail(problem),
    };
    const channel: Channel = new Channel(options, {
      request: (id) => this.#request(id),
      handle: (frame) => this.#receive(frame, channel),
      canStartAgain: (problem) => this.#canStartAgain(problem),
    });
    this.#channel = channel;
  }

  #stop() {
    if (!this.#channel) return;
    this.#channel.close();
    this.#channel = undefined;
    this.#markStale();
  }

  #fail(error: Problem) {
    const isHeard = this.#listeners.size > 0 || this.#syncs.isWaiting;
    this.#set({ error, isLoading: false });
    this.#end = 'failed';
    this.#holds.clear();
    this.#syncs.reject(error);
    this.#stop();
    if (this.#options.onError) this.#options.onError(error);
    else if (!isHeard) throwProblem(error);
  }

  #request(id: number): string {
    const { sql, name, params, from, intervalMs, idleMs } = this.#options;
    this.#progress = 'requested';
    this.#syncs.restart();
    return JSON.stringify({
      type: 'subscribe',
      id,
      sql,
      name,
      params,
      interval_ms: intervalMs,
      idle_ms: idleMs,
      // Nodes of 0.4.0 require it for a live query, and serve pages during a rolling upgrade.
      versions: true,
      ...(this.#cursor ? { cursor: this.#cursor } : { from }),
    });
  }

  /**
   * Whether a new request can avoid the problem. For example, the cursor of a named query does not fit a
   * ticket with other parameters. The new result then replaces the rows.
   */
  #canStartAgain({ code, detail }: Problem): boolean {
    this.#missingName = undefined;
    if (code === 'query-changed') {
      this.#cursor = undefined;
      return true;
    }
    // A deployment can drop a name some time before it creates it again. A live query ends with the error of its new
    // plan. An error between a plan and its first rows has another cause, which waiting does not remove.
    const mayLackName =
      this.#progress === 'requested'
        ? this.#columns?.push
        : this.#columns?.live && this.#progress === 'has-rows';
    if (mayLackName && MISSING_NAME.includes(code)) {
      if (!this.#state.warnings.includes(detail)) this.#warn(detail);
      this.#missingName = detail;
      this.#setWarnings([detail]);
      return true;
    }
    if (code !== 'invalid-cursor' || this.#options.name === undefined || !this.#cursor) return false;
    this.#cursor = undefined;
    return true;
  }

  #receive(frame: Frame, channel: Channel) {
    if (frame.type === 'sql') {
      for (const detail of frame.rounding) this.#noteRounding(detail);
      this.#handle(frame.lines, channel);
    } else if (frame.type === 'synced') {
      this.#syncs.noteSynced(frame.number);
    }
    this.#sendSync();
  }

  #noteRounding(detail: string) {
    if (this.#rounding.has(detail)) return;
    this.#rounding.add(detail);
    this.#warn(detail);
    this.#setWarnings(this.#state.warnings);
  }

  #handle(lines: SqlLine[], channel: Channel) {
    const applied: Change<R>[][] = [];
    for (const [index, line] of lines.entries()) {
      this.#read(line);
      if (line.type === 'columns') channel.begin();
      // A callback has closed the query.
      if (channel !== this.#channel) return;
      if (!this.#completes(line, lines[index + 1])) continue;
      if (this.#rows.hasPending || this.#rows.isReplacing || line.order)
        applied.push(this.#rows.apply(line.order ?? undefined));
      this.#header = this.#columns;
      this.#progress = 'has-rows';
      if (this.#columns?.live) this.#syncs.noteVersion();
      this.#set({ isLoading: false, isFresh: true, isOld: false, ageMs: 0, asOf: line.as_of ?? undefined });
    }
    this.#rows.limitPending();
    if (applied.length > 0) {
      this.#set({ rows: this.#rows.list() });
      this.#unseen = [...(this.#unseen ?? []), ...applied.flat()];
      channel.resetBackoff();
    }
    const hasEnded = lines.at(-1)?.type === 'end';
    if (hasEnded) {
      channel.forget();
      channel.close();
      this.#channel = undefined;
      this.#end = 'complete';
      this.#holds.clear();
      this.#syncs.reject(NOT_LIVE);
    }
    this.#publish();
    void channel.deliver(lines.filter(isChange).length, () => this.#holds.size === 0 && this.#callOnRows());
    if (hasEnded) this.#options.onEnd?.();
  }

  #callOnRows(): unknown {
    const changes = this.#unseen;
    this.#unseen = undefined;
    // `onRows` gets an array of its own, which it may sort.
    return changes && this.#options.onRows?.([...this.#state.rows], changes);
  }

  #read(line: SqlLine) {
    if (isChange(line)) {
      this.#rows.add({ key: line.key, row: (line.row ?? null) as R | null });
    } else if (line.type === 'columns') {
      this.#columns = line;
      this.#missingName = undefined;
      this.#progress = 'planned';
      this.#rows.begin(line, line.resumed ?? false);
      if (!line.resumed && !line.live) this.#setWarnings([]);
    } else if (line.type === 'progress') {
      this.#cursor = line.cursor ?? this.#cursor;
      if (line.age_ms != null && !this.#rows.isReplacing)
        this.#set({ ageMs: line.age_ms, isFresh: line.age_ms === 0 });
    } else if (line.type === 'warning') {
      this.#warn(line.detail ?? '');
      this.#setWarnings([...new Set([...this.#state.warnings, line.detail ?? ''])].slice(-WARNINGS_MAX));
    } else if (line.type === 'caught_up' && line.warnings) {
      for (const detail of line.warnings) {
        if (!this.#state.warnings.includes(detail)) this.#warn(detail);
      }
      this.#setWarnings(line.warnings);
    }
  }

  /**
   * Whether the changes up to this line may be published. The page never gets a partial version or table, or
   * a row twice.
   */
  #completes({ type }: SqlLine, next?: SqlLine): boolean {
    if (type === 'end' || type === 'caught_up') return true;
    if (!this.#columns?.push || this.#columns.live) return false;
    const endsChanges = !next || !isChange(next);
    if (this.#columns.kind === 'table') return endsChanges && !this.#rows.isReplacing;
    // After a lost connection, the broker repeats the rows after the last cursor.
    return type === 'progress' || (endsChanges && !this.#cursor);
  }

  #warn(detail: string) {
    callPage(() => (this.#options.onWarning ?? console.warn)(detail));
  }

  #setWarnings(others: readonly string[]) {
    const warnings = [...new Set([...others, ...this.#rounding])];
    if (warnings.join('\n') !== this.#state.warnings.join('\n')) this.#set({ warnings });
  }

  #markStale() {
    this.#set({ isFresh: false });
    this.#publish();
  }

  /** Updates the state. The state object keeps its identity if nothing changes. */
  #set(changes: Partial<QueryState<R>>) {
    const names = Object.keys(changes) as (keyof QueryState)[];
    if (names.some((name) => changes[name] !== this.#state[name]))
      this.#state = { ...this.#state, ...changes };
  }

  #publish() {
    if (this.#holds.size > 0) return;
    this.#published = this.#state;
    this.#notify();
  }

  #notify() {
    if (this.#notified === this.#published) return;
    this.#notified = this.#published;
    for (const listener of [...this.#listeners]) {
      if (this.#listeners.has(listener)) callPage(() => listener.notify(this.#published));
    }
  }
}

function isChange({ type }: SqlLine): boolean {
  return type === 'row' || type === 'delete';
}
