// Draws figures into an element, for the dashboard and for users' own pages. The chart is in a shadow root,
// which isolates its styles from those of the page.

import { html, List, setText } from './elements';
import { formatValue, type Bar, type Figure } from './figure';
import { LinesView } from './lines';
import { Palette } from './palette';
import styles from './view.css?inline';

/** The minimum time between two draws of a chart, however fast its rows change. */
export const DRAW_INTERVAL_MS = 200;

export class ChartView {
  readonly #title = html('figcaption', '');
  readonly #body = html('div', '');
  readonly #notes = html('p', 'notes');
  readonly #empty = html('p', 'empty');
  readonly #lines = new LinesView();
  readonly #bars = new List('bars');
  readonly #digits = html('b', '');
  readonly #label = html('bdi', 'label');
  readonly #number = html('p', 'number', this.#digits, ' ', this.#label);
  readonly #palette: Palette;

  /** `tokens` is the CSS of the colours, for a page that does not have them. Charts with one `palette` share its colours. */
  constructor(host: HTMLElement, tokens = '', palette = new Palette()) {
    this.#palette = palette;
    // Unlike a `style` element, such a sheet is allowed by a content security policy.
    const sheet = new CSSStyleSheet();
    sheet.replaceSync(tokens + styles);
    const root = host.attachShadow({ mode: 'open' });
    root.adoptedStyleSheets = [sheet];
    root.append(html('figure', '', this.#title, this.#body, this.#notes));
  }

  /** Draws a figure, or shows the text `empty` if there is nothing to draw. */
  show(figure: Figure | undefined, empty: string): void {
    setText(this.#title, figure?.title ?? '');
    setText(this.#notes, figure?.notes.join(' ') ?? '');
    setText(this.#empty, empty);
    const body = (figure && this.#draw(figure)) ?? this.#empty;
    if (body !== this.#body.firstChild) this.#body.replaceChildren(body);
  }

  #draw(figure: Figure): HTMLElement | undefined {
    if (figure.kind === 'lines' && figure.lines.length > 0) {
      const ids = figure.lines.map(({ id }) => id);
      this.#lines.show(figure.lines, this.#palette.assign(this, ids));
      return this.#lines.element;
    }
    if (figure.kind === 'bars' && figure.bars.length > 0) return this.#drawBars(figure.bars);
    if (figure.kind === 'number' && figure.json !== undefined)
      return this.#drawNumber(figure.json, figure.label);
    return undefined;
  }

  #drawBars(bars: Bar[]): HTMLElement {
    const low = Math.min(0, ...bars.map(({ value }) => value));
    const span = Math.max(0, ...bars.map(({ value }) => value)) - low || 1;
    this.#bars.show(bars, ({ element, label, mark, value }, bar) => {
      setText(label, bar.label);
      setText(value, formatValue(bar.json));
      element.title = `${bar.label}: ${bar.json}`;
      mark.style.marginLeft = `${(100 * (Math.min(0, bar.value) - low)) / span}%`;
      mark.style.width = `${(100 * Math.abs(bar.value)) / span}%`;
      mark.classList.toggle('negative', bar.value < 0);
    });
    return this.#bars.element;
  }

  #drawNumber(json: string, label: string): HTMLElement {
    const text = formatValue(json);
    setText(this.#digits, text);
    setText(this.#label, label);
    this.#digits.title = json;
    this.#digits.style.setProperty('--characters', String(text.length));
    return this.#number;
  }
}
