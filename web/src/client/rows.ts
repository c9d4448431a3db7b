// The rows of a query that the page has, and the changes that it may not see yet.

import { groupBy } from '../collections';
import type { Change, Header, QueryOptions } from './types/levada';

type Limits = Pick<QueryOptions, 'keep' | 'rowsMax'>;

export class Rows<R> {
  readonly #limits: Limits;
  #header: Header = {};
  /** The rows, by key or by row number. */
  #rows = new Map<string | number, R>();
  #next = 0;
  /** The changes that are not applied yet. A new connection sends them again. */
  #pending: Change<R>[] = [];
  #isReplacing = true;
  #hasDropped = false;

  constructor(limits: Limits) {
    this.#limits = limits;
  }

  /** Whether the pending changes replace all rows. */
  get isReplacing(): boolean {
    return this.#isReplacing;
  }

  get hasPending(): boolean {
    return this.#pending.length > 0;
  }

  get isCut(): boolean {
    return this.#hasDropped || this.#rows.size > (this.#limits.rowsMax ?? Infinity);
  }

  /**
   * Returns at most `rowsMax` rows. A live query also keeps the rows beyond that limit, because a later
   * version can move them up.
   */
  list(): R[] {
    return [...this.#rows.values()].slice(0, this.#limits.rowsMax);
  }

  begin(header: Header, isResumed: boolean): void {
    this.#header = header;
    this.#pending = [];
    this.#isReplacing = !isResumed;
    if (!isResumed) this.#hasDropped = false;
  }

  add(change: Change<R>): void {
    this.#pending.push(change);
  }

  /** Moves the pending changes to the rows, and returns them. `order` has the keys of all rows. */
  apply(order?: string[]): Change<R>[] {
    const changes = this.#pending.splice(0);
    const earlier = this.#isReplacing ? this.#rows : new Map<string, R>();
    if (this.#isReplacing) this.#rows = new Map();
    this.#isReplacing = false;
    this.#reuseObjects(changes, [...earlier.values()]);
    const { push, live } = this.#header;
    for (const { key = this.#next++, row } of changes) {
      if (row) this.#rows.set(key, row);
      else this.#rows.delete(key);
      if (push && typeof key === 'number') this.#drop(key - (this.#limits.keep ?? 1000));
    }
    if (order) this.#rows = new Map(order.map((key) => [key, this.#rows.get(key) as R]));
    const excess = this.#rows.size - (this.#limits.rowsMax ?? Infinity);
    if (excess > 0 && !live) {
      const keys = [...this.#rows.keys()];
      for (const key of push ? keys.slice(0, excess) : keys.slice(-excess)) this.#drop(key);
    }
    const deleted = [...earlier.keys()]
      .filter((key) => typeof key === 'string')
      .filter((key) => !this.#rows.has(key));
    return [...deleted.map((key) => ({ key, row: null })), ...changes];
  }

  /**
   * Limits the pending changes to `rowsMax`, so that an incomplete result needs no more memory than a
   * complete one.
   */
  limitPending(): void {
    const excess = this.#pending.length - (this.#limits.rowsMax ?? Infinity);
    if (excess <= 0 || !this.#isReplacing || this.#header.live) return;
    this.#pending.splice(this.#header.push ? 0 : -excess, excess);
    this.#hasDropped = true;
  }

  /**
   * Reuses the object of each unchanged row. The row's key can still change: with a new connection, or with
   * its rank in a top-N.
   */
  #reuseObjects(changes: Change<R>[], replaced: R[]) {
    const overwritten = changes.flatMap(({ key }) => (key === undefined ? [] : (this.#rows.get(key) ?? [])));
    const leaving = groupBy([...new Set([...replaced, ...overwritten])].reverse(), textOf);
    if (leaving.size === 0) return;
    for (const change of changes) change.row &&= leaving.get(textOf(change.row))?.pop() ?? change.row;
  }

  #drop(key: string | number) {
    if (this.#rows.delete(key)) this.#hasDropped = true;
  }
}

/**
 * The JSON text of a row; `undefined` if the page has added something to the row that cannot be serialized.
 */
function textOf(row: unknown): string | undefined {
  try {
    return JSON.stringify(row);
  } catch {
    return undefined;
  }
}
