// Draws a line chart over time. The legend shows the values at a cursor, which the pointer and the keyboard
// move.

import { html, List, setAttributes, setText, svg } from './elements';
import { formatTime, formatValue, LINES_MAX, type Line, type Point } from './figure';
import { splitAtGaps } from './gaps';
import type { Colours } from './palette';
import { thinOut, timeTicks, valueTicks, type Tick } from './scales';

const HEIGHT = 240;
const TOP = 8;
const BOTTOM = HEIGHT - 24;
const RIGHT_MARGIN = 8;
const CHARACTER_WIDTH = 6.5;
const TICK_DISTANCE = 100;
/** The average distance between times, in pixels, above which every point of a line gets a dot. */
const DOT_DISTANCE = 40;

export class LinesView {
  readonly #picture = svg('g', {});
  readonly #cursorMarks = svg('g', {});
  readonly #plot = html('div', 'plot', svg('svg', { height: HEIGHT }, this.#picture, this.#cursorMarks));
  readonly #legend = new List('legend');
  readonly #time = html('p', 'time');
  readonly element = html('div', '', this.#plot, html('div', 'readout', this.#legend.element, this.#time));

  #lines: Line[] = [];
  /** The times of all points, in order. */
  #times: number[] = [];
  #colours: Colours = new Map();
  /** The position of the cursor. Without a cursor, the legend shows the newest value of each line. */
  #cursor?: number;
  #width = 0;
  #x: (time: number) => number = () => 0;
  #y: (value: number) => number = () => 0;

  constructor() {
    const plot = this.#plot;
    setAttributes(plot, { role: 'slider', tabindex: 0, 'aria-label': 'Time', 'aria-valuemin': 0 });
    plot.onpointermove = plot.onpointerdown = ({ clientX }) => this.#pointAt(clientX);
    plot.onpointerleave = ({ pointerType }) => pointerType === 'mouse' && this.#moveCursor(undefined);
    // A screen reader would read each new point, if the cursor did not stay.
    plot.onfocus = () => this.#moveCursor(this.#cursor ?? this.#times.at(-1));
    plot.onblur = () => this.#moveCursor(undefined);
    plot.onkeydown = (event) => this.#step(event);
    new ResizeObserver(([entry]) => {
      this.#width = entry?.contentRect.width ?? 0;
      this.#draw();
    }).observe(plot);
  }

  /** Draws the lines. There must be at least one. */
  show(lines: Line[], colours: Colours): void {
    this.#lines = lines;
    this.#colours = colours;
    const times = new Set(lines.flatMap(({ points }) => points.map(({ time }) => time)));
    this.#times = [...times].sort((a, b) => a - b);
    this.#draw();
  }

  #draw() {
    if (this.#width === 0) return;
    const values = this.#lines.flatMap(({ points }) => points.map(({ value }) => value));
    const levels = valueTicks(
      values.reduce((a, b) => Math.min(a, b)),
      values.reduce((a, b) => Math.max(a, b)),
    );
    const left = 12 + CHARACTER_WIDTH * Math.max(...levels.map(({ text }) => text.length));
    const right = this.#width - RIGHT_MARGIN;
    const from = this.#times[0] ?? 0;
    const to = this.#times.at(-1) ?? 0;
    this.#x = scale(from, to, left, right);
    this.#y = scale(levels[0]?.at ?? 0, levels.at(-1)?.at ?? 0, BOTTOM, TOP);
    const count = Math.max(2, (right - left) / TICK_DISTANCE);
    const moments = from < to ? timeTicks(from, to, count) : [{ at: from, text: formatTime(from) }];
    this.#picture.replaceChildren(
      ...levels.flatMap((tick) => this.#drawLevel(tick, left, right)),
      ...moments.flatMap((tick) => this.#drawMoment(tick)),
      ...this.#lines.map((line) => this.#drawLine(line)),
    );
    this.#moveCursor(
      this.#cursor !== undefined && this.#times.includes(this.#cursor) ? this.#cursor : undefined,
    );
  }

  #drawLevel({ at, text }: Tick, left: number, right: number): SVGElement[] {
    const y = Math.round(this.#y(at)) + 0.5;
    return [
      svg('path', { class: at === 0 ? 'axis' : 'grid', d: `M${left} ${y}H${right}` }),
      svg('text', { x: left - 8, y: y + 4, 'text-anchor': 'end' }, text),
    ];
  }

  #drawMoment({ at, text }: Tick): SVGElement[] {
    const x = Math.round(this.#x(at)) + 0.5;
    const half = (text.length * CHARACTER_WIDTH) / 2;
    const middle = Math.max(half, Math.min(x, this.#width - half));
    return [
      svg('path', { class: 'axis', d: `M${x} ${BOTTOM}v5` }),
      svg('text', { x: middle, y: HEIGHT - 4, 'text-anchor': 'middle' }, text),
    ];
  }

  #drawLine(line: Line): SVGElement {
    // A gap of less than two pixels would not be seen.
    const pixelMs = ((this.#times.at(-1) ?? 0) - (this.#times[0] ?? 0)) / this.#width;
    const parts = splitAtGaps(line.points, Math.max(line.stepMsMax, 2 * pixelMs)).map((part) =>
      thinOut(part, this.#x),
    );
    const points = parts.flat();
    const d = parts.map((part) => this.#pathOf(part)).join('');
    const group = svg(
      'g',
      {},
      svg('path', { class: points.length > this.#width / 2 ? 'line dense' : 'line', d }),
    );
    group.style.color = this.#colourOf(line);
    if (this.#lines.length === 1) {
      const base = Math.max(TOP, Math.min(BOTTOM, this.#y(0)));
      const areas = parts.map((part) => `${this.#pathOf(part)}V${base}H${this.#x(part[0]?.time ?? 0)}z`);
      group.prepend(svg('path', { class: 'area', d: areas.join('') }));
    }
    const lone = parts.filter((part) => part.length === 1).flat();
    const dotted = this.#times.length * DOT_DISTANCE < this.#width ? points : [...lone, ...points.slice(-1)];
    group.append(
      svg('path', { class: 'dots', d: dotted.map((point) => `${this.#pathOf([point])}h0`).join('') }),
    );
    return group;
  }

  #pathOf(points: Point[]): string {
    return `M${points.map(({ time, value }) => `${this.#x(time).toFixed(1)} ${this.#y(value).toFixed(1)}`).join('L')}`;
  }

  #moveCursor(cursor: number | undefined) {
    this.#cursor = cursor;
    const readings = this.#lines.map((line) => {
      const point = line.points.findLast(({ time }) => cursor === undefined || time === cursor);
      return { line, point, text: formatValue(point?.json ?? 'null') };
    });
    this.#legend.show(readings, ({ element, label, mark, value }, { line, point, text }) => {
      setText(label, line.label);
      setText(value, text);
      element.title = `${line.label}: ${point?.json ?? 'no value'}`;
      mark.style.color = this.#colourOf(line);
      element.onpointerenter = () => this.#stress(line);
      element.onpointerleave = () => this.#stress(undefined);
    });
    const time = cursor ?? this.#times.at(-1) ?? 0;
    const moment = `${formatTime(time)} UTC`;
    setText(this.#time, cursor === undefined ? `newest values, to ${moment}` : moment);
    const spoken = readings.filter(({ point }) => point).map(({ line, text }) => `${line.label} ${text}`);
    setAttributes(this.#plot, {
      'aria-valuemax': this.#times.length - 1,
      'aria-valuenow': this.#times.indexOf(time),
      'aria-valuetext': `${moment}: ${spoken.join(', ')}`,
    });
    this.#cursorMarks.replaceChildren();
    if (cursor === undefined) return;
    this.#cursorMarks.append(
      svg('path', { class: 'cursor', d: `M${Math.round(this.#x(cursor)) + 0.5} ${TOP}V${BOTTOM}` }),
      ...readings.flatMap(({ line, point }) => (point ? this.#drawRing(line, point) : [])),
    );
  }

  #drawRing(line: Line, { time, value }: Point): SVGElement {
    const ring = svg('circle', { cx: this.#x(time), cy: this.#y(value), r: 4 });
    ring.style.color = this.#colourOf(line);
    return ring;
  }

  /** Highlights a line by dimming the others, for a reader who cannot tell their colours apart. */
  #stress(stressed: Line | undefined) {
    const colour = stressed && this.#colours.get(stressed.id);
    for (let index = 0; index < LINES_MAX; index++) {
      const isDim = colour !== undefined && index !== colour;
      this.#plot.style.setProperty(`--series-${index + 1}`, isDim ? 'var(--line)' : '');
    }
  }

  #pointAt(clientX: number) {
    const x = clientX - this.#plot.getBoundingClientRect().left;
    this.#moveCursor(
      this.#times.reduce((a, b) => (Math.abs(this.#x(b) - x) < Math.abs(this.#x(a) - x) ? b : a)),
    );
  }

  #step(event: KeyboardEvent) {
    const last = this.#times.length - 1;
    const page = Math.ceil(last / 10);
    const steps: Record<string, number> = {
      ArrowLeft: -1,
      ArrowDown: -1,
      ArrowRight: 1,
      ArrowUp: 1,
      PageDown: -page,
      PageUp: page,
      Home: -last,
      End: last,
    };
    const step = steps[event.key];
    if (step === undefined || event.altKey || event.metaKey) return;
    event.preventDefault();
    const index = this.#cursor === undefined ? last : this.#times.indexOf(this.#cursor);
    this.#moveCursor(this.#times[Math.max(0, Math.min(last, index + step))]);
  }

  #colourOf({ id }: Line): string {
    return `var(--series-${(this.#colours.get(id) ?? 0) + 1})`;
  }
}

/** Maps a range to pixels. A single value is in the middle. */
function scale(from: number, to: number, start: number, end: number): (at: number) => number {
  return (at) => start + (from === to ? 0.5 : (at - from) / (to - from)) * (end - start);
}
