// Makes an aggregator of a sketch, and its baseline.

import { aggregator } from 'levada';

/**
 * With the config `{"unsaved":true}`, the sketch stays in the instance, and the accumulator is a number. The results are then wrong, but
 * `add` does the same work without any serialization.
 * @template Sketch
 * @param {{ zero(): Sketch, add(sketch: Sketch, record: object): Sketch, value(sketch: Sketch): unknown, load(stored: any): Sketch,
 *   save(sketch: Sketch): unknown }} functions
 */
export function sketchAggregator({ zero, add, value, load, save }) {
  /** @type {Sketch} */
  let kept;
  return aggregator({
    zero: () => (kept = zero()),
    add,
    value,
    load: (stored, { unsaved }) => (unsaved ? kept ??= zero() : load(stored)),
    save: (sketch, { unsaved }) => (unsaved ? 0 : save(sketch)),
  });
}
