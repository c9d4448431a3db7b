// Collects the lines of a response to SQL, within limits. A row stays the text of its line until it is shown.

import { ApiError, type Schemas } from '../../api/client';

export const ROWS_MAX = 20_000;
const CHARACTERS_MAX = 32 * 1024 * 1024;
const COLUMNS_MAX = 100;
const WARNINGS_MAX = 20;
const WINDOWED_KEY = /"window_end":-?\d+}$/;

export interface Row {
  /** The row's key if the result is a table that changes, and otherwise its row number. */
  id: string | number;
  line: string;
  /** When the row arrived, if it is a change or a new record. */
  arrivedAt?: number;
}

export interface Result {
  /** The `done` lines of the statements that return no rows. */
  done: Schemas['SqlLine'][];
  /** The kind of the result; absent if no statement returns rows. */
  kind?: Schemas['SqlKind'];
  push: boolean;
  /** Whether the query begins with `LIVE`, so that its rows come in versions. */
  live: boolean;
  /** The value of `NOW()` in the version. */
  asOf?: number;
  /** How long the next version has been overdue. */
  ageMs: number;
  columns: Schemas['SqlColumn'][];
  /**
   * The rows, in order of arrival or in the order of their version. A push query of a stream has the newest
   * first.
   */
  rows: Row[];
  /** Whether rows are missing because of the limits. */
  isCut: boolean;
  /** Whether a push query has sent the rows that were stored. */
  hasCaughtUp: boolean;
  hasEnded: boolean;
  read: number;
  lag: number;
  skipped: number;
  warnings: string[];
}

export class ResultBuilder {
  #rows = new Map<Row['id'], Row>();
  readonly #names = new Set<string>();
  readonly #facts: Omit<Result, 'rows'> = {
    done: [],
    push: false,
    live: false,
    ageMs: 0,
    columns: [],
    isCut: false,
    hasCaughtUp: false,
    hasEnded: false,
    read: 0,
    lag: 0,
    skipped: 0,
    warnings: [],
  };
  /** The lines of a version that is not yet complete. */
  #unfinished: [Schemas['SqlLine'], string][] = [];
  #characters = 0;
  #next = 0;
  #oldest = 0;

  /** Adds a line of the response. For a `problem` line, it throws the problem. */
  add(text: string, now: number): void {
    const line = JSON.parse(text) as Schemas['SqlLine'];
    if (this.#facts.live && ['columns', 'row', 'delete'].includes(line.type))
      this.#unfinished.push([line, text]);
    else this.#apply(line, text, now);
  }

  build(): Result {
    const rows = [...this.#rows.values()];
    return { ...this.#facts, rows: isNewestFirst(this.#facts) ? rows.reverse() : rows };
  }

  #apply(line: Schemas['SqlLine'], text: string, now: number): void {
    const facts = this.#facts;
    facts.ageMs = line.age_ms ?? facts.ageMs;
    facts.read = line.read ?? facts.read;
    facts.lag = line.lag ?? facts.lag;
    switch (line.type) {
      case 'row':
        return this.#addRow(line, text, now);
      case 'delete':
        return this.#remove(line.key ?? '');
      case 'columns':
        if (facts.live) this.#clear();
        facts.live = line.live ?? false;
        facts.kind = line.kind;
        facts.push = line.push ?? false;
        facts.hasCaughtUp = facts.push && line.kind === 'stream';
        return line.columns?.forEach((column) => this.#addColumn(column));
      case 'done':
        facts.done = [...facts.done, line];
        return;
      case 'caught_up':
        if (facts.live) this.#finishVersion(line, now);
        facts.hasCaughtUp = true;
        return;
      case 'warning':
        facts.warnings = [...facts.warnings, line.detail ?? ''].slice(-WARNINGS_MAX);
        return;
      case 'end':
        facts.hasEnded = true;
        facts.skipped = line.skipped ?? 0;
        return;
      case 'problem':
        throw ApiError.from(line.problem);
    }
  }

  #finishVersion({ as_of, order, warnings }: Schemas['SqlLine'], now: number) {
    for (const [line, text] of this.#unfinished.splice(0)) this.#apply(line, text, now);
    if (order)
      this.#rows = new Map(order.flatMap((key) => this.#rows.get(key) ?? []).map((row) => [row.id, row]));
    this.#facts.asOf = as_of ?? undefined;
    this.#facts.ageMs = 0;
    this.#facts.warnings = warnings ?? [];
  }

  #clear() {
    this.#rows.clear();
    this.#names.clear();
    this.#characters = 0;
    this.#facts.columns = [];
  }

  #addRow({ key, row }: Schemas['SqlLine'], line: string, now: number) {
    // After `*` on a topic without declared columns, a row can have further fields.
    for (const name in row as object) {
      if (!this.#names.has(name)) this.#addColumn({ name, type: 'JSON', key: false });
    }
    const id = this.#facts.push && key !== undefined ? key : this.#next++;
    this.#characters += line.length - (this.#rows.get(id)?.line.length ?? 0);
    this.#rows.set(id, { id, line, arrivedAt: this.#facts.hasCaughtUp ? now : undefined });
    while (this.#rows.size > ROWS_MAX || this.#characters > CHARACTERS_MAX) {
      this.#facts.isCut = true;
      this.#remove(this.#idToDrop(id));
    }
  }

  /**
   * Chooses the row to drop at the limit. Old records and old windows make room for new ones. Any other
   * result keeps the rows that it has.
   */
  #idToDrop(added: Row['id']): Row['id'] {
    if (isNewestFirst(this.#facts)) return this.#oldest++;
    const isWindow = typeof added === 'string' && WINDOWED_KEY.test(added);
    return isWindow ? (this.#rows.keys().next().value ?? added) : added;
  }

  #remove(id: Row['id']) {
    this.#characters -= this.#rows.get(id)?.line.length ?? 0;
    this.#rows.delete(id);
  }

  #addColumn(column: Schemas['SqlColumn']) {
    if (this.#names.size === COLUMNS_MAX) return;
    this.#names.add(column.name);
    this.#facts.columns = [...this.#facts.columns, column];
  }
}

export function isNewestFirst({ push, kind }: Pick<Result, 'push' | 'kind'>): boolean {
  return push && kind === 'stream';
}
