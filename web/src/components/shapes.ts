// The geometry of lines and channels.

/** The width of a channel: 3 to 24 px by the square root of its share of the largest rate in the picture. */
export function channelWidth(rate: number, rateMax: number): number {
  // Without a lower limit, one record a second would look like a flood on a quiet broker.
  return 3 + 21 * Math.sqrt(rate / Math.max(rateMax, 100));
}

/** Paths of a line and of the area below it. Zero is at the bottom, and the largest value at the top. */
export function seriesPaths(values: number[], width: number, height: number): { line: string; area: string } {
  if (values.length < 2) return { line: '', area: '' };
  const max = Math.max(...values) || 1;
  const step = width / (values.length - 1);
  const points = values.map(
    (value, index) =>
      `${(index * step).toFixed(1)} ${(height - 1 - (value / max) * (height - 3)).toFixed(1)}`,
  );
  const line = `M${points.join('L')}`;
  return { line, area: `${line}V${height}H0z` };
}
