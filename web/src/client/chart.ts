// Shows a query as a live chart on any page. The broker serves it at /client/chart.js, beside levada.js.

import { formatSpan, plural } from '../format';
import tokens from '../styles/tokens.css?inline';
import { choose, formOf, type Cells, type Column, type Data } from './chart/choice';
import { html } from './chart/elements';
import { buildFigure } from './chart/figure';
import { Palette } from './chart/palette';
import { ChartView, DRAW_INTERVAL_MS } from './chart/view';
import { query, type Query, type Row } from './levada.js';
import type * as Api from './types/chart';
import type { ChartOptions } from './types/chart';

const ROWS_MAX = 20_000;
const WARNINGS_MAX = 5;

/** The palette that all charts of a page share, so that a key has the same colour in each. */
const palette = new Palette();

export function chart(element: Element, options: ChartOptions): Chart {
  return new Chart(element, options);
}

export class Chart implements Api.Chart {
  readonly #options: ChartOptions;
  readonly #host = html('div', '');
  readonly #view = new ChartView(this.#host, tokens, palette);
  readonly #systemIsDark = matchMedia('(prefers-color-scheme: dark)');
  readonly #query: Query;
  #isDisconnected = false;
  #isDrawPlanned = false;
  #isClosed = false;

  constructor(element: Element, options: ChartOptions) {
    this.#options = options;
    element.replaceChildren(this.#host);
    this.#systemIsDark.onchange = () => this.#draw();
    this.#query = query({
      intervalMs: DRAW_INTERVAL_MS,
      rowsMax: ROWS_MAX,
      ...options,
      keep: options.rowsMax ?? ROWS_MAX,
      // The chart shows the warnings, so the console need not.
      onWarning: (detail) => options.onWarning?.(detail),
      onConnection: (isConnected) => {
        this.#isDisconnected = !isConnected;
        this.#drawSoon();
        options.onConnection?.(isConnected);
      },
    });
    this.#query.subscribe(() => this.#drawSoon());
    this.#draw();
  }

  setParams(params: unknown[]): void {
    this.#query.setParams(params);
  }

  close(): void {
    this.#query.close();
    this.#systemIsDark.onchange = null;
    this.#isClosed = true;
    palette.release(this.#view);
  }

  #drawSoon() {
    if (this.#isDrawPlanned) return;
    this.#isDrawPlanned = true;
    setTimeout(() => {
      this.#isDrawPlanned = false;
      this.#draw();
      // The last draw can follow `close`.
      if (this.#isClosed) palette.release(this.#view);
    }, DRAW_INTERVAL_MS);
  }

  #draw() {
    const { theme, title } = this.#options;
    this.#host.dataset.theme = theme ?? (this.#systemIsDark.matches ? 'dark' : 'light');
    const data = this.#readData();
    const trouble = this.#describeTrouble();
    if (!data) return this.#view.show(undefined, trouble ?? 'Loading');
    const usual = choose(data, this.#options);
    // This page has no table to show instead.
    const choice = usual.kind ? usual : choose(data, { ...this.#options, kind: usual.kinds[0] });
    const figure = buildFigure(data, choice);
    const empty = data.rows.length > 0 ? 'No numbers to draw' : 'No rows';
    const warnings = this.#query.state.warnings.slice(-WARNINGS_MAX).map((detail) => `Warning: ${detail}`);
    if (!figure) return this.#view.show(undefined, trouble ?? [empty, ...warnings].join('. '));
    const notes = [trouble ?? [], figure.notes, warnings].flat();
    if (this.#query.isCut) notes.push(describeCut(data));
    this.#view.show({ ...figure, title: title ?? figure.title, notes }, empty);
  }

  /** Why the rows may be out of date. */
  #describeTrouble(): string | undefined {
    const { error, isOld, ageMs } = this.#query.state;
    if (error) return `The query has failed: ${error.detail}`;
    if (this.#query.missingName) return 'The query waits for a source that is missing.';
    if (this.#isDisconnected) {
      const orTicket = typeof this.#options.ticket === 'function' ? ', or the page has got no ticket' : '';
      return `There is no connection to the broker${orTicket}. Trying again.`;
    }
    if (isOld) return 'Loading. This chart still shows the earlier selection.';
    return ageMs > 0 ? `The broker is busy, so this chart is ${formatSpan(ageMs)} behind.` : undefined;
  }

  #readData(): Data | undefined {
    const { header, state } = this.#query;
    if (!header?.columns || state.isLoading) return undefined;
    return {
      columns: withColumnsOf(state.rows[0], header.columns),
      rows: state.rows.map(cellsOf),
      form: formOf(this.#options.sql, header),
      isLive: header.live,
    };
  }
}

/**
 * Adds the undeclared fields of a row to the columns. For a topic without declared columns, the bearer of a
 * ticket learns the fields only from its own rows.
 */
function withColumnsOf(row: Row = {}, columns: Column[]): Column[] {
  const others = Object.keys(row).filter((name) => !columns.some((column) => column.name === name));
  return [...columns, ...others.map((name) => ({ name, type: 'JSON', key: false }))];
}

function cellsOf(row: Row): Cells {
  return (column) => JSON.stringify(row[column] ?? null);
}

function describeCut({ rows, form }: Data): string {
  const which = form === 'table' || form === 'stream' ? 'newest' : 'first';
  return `The chart has only the ${which} ${plural(rows.length, 'row')}.`;
}
