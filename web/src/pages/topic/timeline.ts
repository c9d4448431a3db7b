// The arithmetic of the timeline: bucket sizes, ticks and the brush.

/** A range of buckets; `end` is not part of it. */
export interface Brush {
  start: number;
  end: number;
}

/** What the user drags: an edge of the brush, all of it, or a new one. */
export type Grip = 'start' | 'end' | 'all' | 'new';

export const DAY_MS = 86_400_000;

const STEP_SECONDS = [1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 10_800, 21_600, 43_200];

/** The smallest round duration that divides a span into at most `count` parts. */
export function roundStep(spanMs: number, count: number): number {
  const step = STEP_SECONDS.find((seconds) => seconds * 1000 * count >= spanMs);
  return step ? step * 1000 : Math.ceil(spanMs / count / DAY_MS) * DAY_MS;
}

/** Times between two others that are round in the browser's time zone. */
export function findTicks(from: number, to: number, step: number): number[] {
  const zone = new Date(from).getTimezoneOffset() * 60_000;
  const first = Math.ceil((from - zone) / step) * step + zone;
  return Array.from({ length: Math.ceil((to - first) / step) }, (_, index) => first + index * step);
}

/** Whether one bar is so high that a linear scale would hide the usual ones. */
export function hasBurst(counts: number[]): boolean {
  const sorted = counts.filter((count) => count > 0).sort((a, b) => b - a);
  return (sorted[0] ?? 0) > 12 * (sorted[sorted.length >> 1] ?? 0);
}

/** The brush after a drag from one position to another, both in buckets. It keeps at least one bucket. */
export function dragBrush(
  { start, end }: Brush,
  grip: Grip,
  from: number,
  to: number,
  buckets: number,
): Brush {
  const distance = Math.round(to - from);
  switch (grip) {
    case 'start':
      return { start: clamp(start + distance, 0, end - 1), end };
    case 'end':
      return { start, end: clamp(end + distance, start + 1, buckets) };
    case 'all': {
      const shift = clamp(distance, -start, buckets - end);
      return { start: start + shift, end: end + shift };
    }
    case 'new':
      return {
        start: clamp(Math.floor(Math.min(from, to)), 0, buckets - 1),
        end: clamp(Math.floor(Math.max(from, to)) + 1, 1, buckets),
      };
  }
}

export function clamp(value: number, min: number, max: number): number {
  return Math.max(min, Math.min(max, value));
}
