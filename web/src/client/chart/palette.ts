// Which colour each line has, in all charts that share a palette.

import { LINES_MAX } from './figure';

/** The index of a colour, by the id of a line. */
export type Colours = ReadonlyMap<string, number>;

const ALL = Array.from({ length: LINES_MAX }, (_, index) => index);

/**
 * Assigns colours to lines. The lines of one chart always have different colours, and a line keeps its colour
 * while other lines come and go. A key has the same colour in all charts, unless they show more keys than
 * there are colours and two keys of one colour meet.
 */
export class Palette {
  readonly #charts = new Map<object, Colours>();

  /** Assigns colours to a chart. `ids` lists all lines that it shows from now on, at most `LINES_MAX`. */
  assign(chart: object, ids: string[]): Colours {
    const own = this.#charts.get(chart) ?? [];
    this.#charts.delete(chart);
    const others = [...this.#charts.values()].flatMap((colours) => [...colours]);
    const colours = new Map<string, number>();
    const free = new Set(ALL);
    for (const [id, colour] of [...own, ...others]) {
      if (ids.includes(id) && !colours.has(id) && free.delete(colour)) colours.set(id, colour);
    }
    // A new key takes the rarest colour, so that it can keep that colour when it appears in another chart.
    const uses = others.map(([, colour]) => colour);
    const rarest = [...free].sort((a, b) => count(uses, a) - count(uses, b));
    for (const id of ids) if (!colours.has(id)) colours.set(id, rarest.shift() ?? 0);
    this.#charts.set(chart, colours);
    return colours;
  }

  /** Frees the colours of a chart that has ended. */
  release(chart: object): void {
    this.#charts.delete(chart);
  }
}

function count(colours: number[], wanted: number): number {
  return colours.filter((colour) => colour === wanted).length;
}
