// Where a line over time has no data. A result has no row for a minute without records, and a line across that minute
// would hide an outage.

const MINUTE_MS = 60_000;
/** The length of the shortest day, on which daylight saving time begins. */
const DAY_MS_MIN = 23 * 60 * MINUTE_MS;
/**
 * The longest step, in periods, that is not a gap. Months and days vary in length, but by less than this
 * factor.
 */
const PERIODS_MAX = 1.5;
/**
 * The longest step, in median steps, that is not a gap. Single events come at irregular times, so only a
 * pause of several usual steps counts.
 */
const USUAL_STEPS_MAX = 5;

/**
 * The length of the periods that begin at these times; `undefined` if they are the times of single events.
 */
export function findPeriod(times: number[], isKnownAsPeriod: boolean): number | undefined {
  const steps = stepsOf(times);
  const [shortest] = steps;
  const unit = isKnownAsPeriod || shortest === medianOf(steps) ? 1000 : MINUTE_MS;
  if (shortest === undefined || times.some((time) => time % unit !== 0)) return undefined;
  if (shortest >= DAY_MS_MIN) return shortest;
  // One step says nothing, but windows begin at the multiples of their length.
  return (steps.length > 1 ? steps : times).reduce(greatestDivisor);
}

/** The longest time between two points of a line that does not count as a gap. */
export function longestStep(times: number[], periodMs?: number): number {
  return periodMs === undefined ? USUAL_STEPS_MAX * medianOf(stepsOf(times)) : PERIODS_MAX * periodMs;
}

/** Splits a line into segments at its gaps. The points must be in time order. */
export function splitAtGaps<Point extends { time: number }>(points: Point[], stepMsMax: number): Point[][] {
  const parts: Point[][] = [];
  let previous = -Infinity;
  for (const point of points) {
    if (point.time - previous > stepMsMax) parts.push([]);
    parts.at(-1)?.push(point);
    previous = point.time;
  }
  return parts;
}

/** The intervals between consecutive distinct times, shortest first. */
function stepsOf(times: number[]): number[] {
  const sorted = [...new Set(times)].sort((a, b) => a - b);
  return sorted
    .slice(1)
    .map((time, index) => time - (sorted[index] ?? 0))
    .sort((a, b) => a - b);
}

function medianOf(sorted: number[]): number {
  return sorted[(sorted.length - 1) >> 1] ?? 0;
}

function greatestDivisor(a: number, b: number): number {
  return b === 0 ? Math.abs(a) : greatestDivisor(b, a % b);
}
