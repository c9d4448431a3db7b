// The geometry of a line chart: the ticks of its axes, and the points that a line needs.

import type { Point } from './figure';

export interface Tick {
  at: number;
  text: string;
}

const SECOND = 1000;
const MINUTE = 60 * SECOND;
const HOUR = 60 * MINUTE;
const DAY = 24 * HOUR;
const MONTH = 30.44 * DAY;
const TIME_STEPS = [
  ...[1, 2, 5, 10, 20, 50, 100, 200, 500],
  ...[SECOND, MINUTE].flatMap((unit) => [1, 2, 5, 10, 15, 30].map((count) => count * unit)),
  ...[1, 2, 3, 6, 12].map((count) => count * HOUR),
  ...[1, 2, 4, 7, 14].map((count) => count * DAY),
];
const VALUE_STEPS = 4;
const DATE = new Intl.DateTimeFormat('en-US', { timeZone: 'UTC', month: 'short', day: 'numeric' });

/**
 * The ticks of the value axis: round values, of which the first and last enclose the range. They include 0,
 * unless that would flatten the lines.
 */
export function valueTicks(min: number, max: number): Tick[] {
  // The last digits of a number are too coarse for an axis.
  const isFlat = max - min <= Math.max(Math.abs(max) * 1e-9, 1e-300);
  const low = min > 0 && (isFlat || min < max * 0.7) ? 0 : min;
  const top = max < 0 && (isFlat || max > min * 0.7) ? 0 : max;
  const high = top - low > 1e-300 ? top : 1;
  const step = roundUp((high - low) / VALUE_STEPS);
  const first = Math.floor(low / step);
  const size = Math.max(-low, high);
  const format = new Intl.NumberFormat('en-US', {
    notation: size >= 1e15 || size < 1e-4 ? 'scientific' : step >= 1000 ? 'compact' : 'standard',
    maximumSignificantDigits: 12,
  });
  return Array.from({ length: Math.ceil(high / step) - first + 1 }, (_, index) => {
    const at = (first + index) * step;
    return { at, text: format.format(at) };
  });
}

/**
 * The ticks of the time axis: about `count` round times within the range, or fewer. They are in UTC, and
 * midnight shows its date.
 */
export function timeTicks(from: number, to: number, count: number): Tick[] {
  const step = TIME_STEPS.find((step) => step * count >= to - from);
  if (step === undefined) return monthTicks(from, to, count);
  const ticks = [];
  for (let at = Math.ceil(from / step) * step; at <= to; at += step) {
    const clock = new Date(at).toISOString().slice(-13, -1);
    const length = step < SECOND ? 12 : step < MINUTE ? 8 : 5;
    ticks.push({ at, text: at % DAY === 0 ? DATE.format(at) : clock.slice(0, length) });
  }
  return ticks;
}

/**
 * Downsamples a line to the lowest and the highest point in each column of pixels, so that it keeps its
 * peaks.
 */
export function thinOut(points: Point[], x: (time: number) => number): Point[] {
  const columns = new Map<number, { low: Point; high: Point }>();
  for (const point of points) {
    const pixel = Math.round(x(point.time));
    const column = columns.get(pixel);
    if (!column) columns.set(pixel, { low: point, high: point });
    else if (point.value < column.low.value) column.low = point;
    else if (point.value > column.high.value) column.high = point;
  }
  return [...columns.values()].flatMap(({ low, high }) =>
    low === high ? [low] : [low, high].sort((a, b) => a.time - b.time),
  );
}

function monthTicks(from: number, to: number, count: number): Tick[] {
  const wanted = (to - from) / MONTH / count;
  const step = [1, 2, 3, 6, 12].find((months) => months >= wanted) ?? 12 * roundUp(wanted / 12);
  const ticks = [];
  for (let month = Math.floor(from / MONTH / step - 1) * step; month * MONTH < to + MONTH; month += step) {
    const at = Date.UTC(1970, month);
    if (at >= from && at <= to)
      ticks.push({ at, text: new Date(at).toISOString().slice(0, step < 12 ? -17 : -20) });
  }
  return ticks;
}

/** Rounds a size up to 1, 2 or 5 times a power of ten. */
function roundUp(size: number): number {
  const power = 10 ** Math.floor(Math.log10(size));
  return power * ([1, 2, 5].find((factor) => factor * power >= size) ?? 10);
}
