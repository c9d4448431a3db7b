// Numbers, sizes, times and shell words as text. The numbers are the broker's own, never those of a payload.

const INTEGER = new Intl.NumberFormat('en-US', { maximumFractionDigits: 0 });
const SHORT = new Intl.NumberFormat('en-US', { maximumSignificantDigits: 2 });
const LIST = new Intl.ListFormat('en-GB');
const BYTE_UNITS = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'];
const TIME_UNITS = [
  ['d', 86_400_000],
  ['h', 3_600_000],
  ['min', 60_000],
  ['s', 1000],
] as const;

export function formatCount(count: number): string {
  return INTEGER.format(count);
}

/** Formats a measured number: "0.25", "1.2", "1,130". */
export function formatRate(rate: number): string {
  return (Math.abs(rate) < 10 ? SHORT : INTEGER).format(rate);
}

/** Formats a count with its noun: "1 record", "1,200 records". */
export function plural(count: number, noun: string, nouns = `${noun}s`): string {
  return `${formatCount(count)} ${count === 1 ? noun : nouns}`;
}

/** Joins words as a list: "read, write and alter". */
export function formatList(words: string[]): string {
  return LIST.format(words);
}

/** Joins names as a list, and shortens a long one: "a, b, c and 12 more". */
export function formatSome(names: string[]): string {
  return formatList(
    names.length > 4 ? [...names.slice(0, 3), `${formatCount(names.length - 3)} more`] : names,
  );
}

export function formatBytes(bytes: number): string {
  const power = Math.min(BYTE_UNITS.length - 1, Math.floor(Math.log2(Math.max(1, bytes)) / 10));
  return `${formatRate(bytes / 1024 ** power)} ${BYTE_UNITS[power]}`;
}

/** Formats a duration in its two largest units: "4 min 12 s", "7 d", "1.8 ms". */
export function formatDuration(ms: number): string {
  const [large, small] = TIME_UNITS.filter(([, size]) => ms >= size);
  if (!large) return `${formatRate(ms)} ms`;
  const first = `${formatCount(Math.floor(ms / large[1]))} ${large[0]}`;
  const rest = ms % large[1];
  return small && rest >= small[1] ? `${first} ${Math.floor(rest / small[1])} ${small[0]}` : first;
}

/** Formats a duration in its largest unit: "4 min". */
export function formatSpan(ms: number): string {
  return formatDuration(ms).split(' ', 2).join(' ');
}

export function formatAgo(time: number, now: number): string {
  const age = now - time;
  return age < 2000 ? 'just now' : `${formatSpan(age)} ago`;
}

/** Formats a time as "14:32:07" in the browser's time zone. */
export function formatClock(time: number): string {
  const date = new Date(time);
  return [date.getHours(), date.getMinutes(), date.getSeconds()].map(twoDigits).join(':');
}

/** Formats a time as "2026-12-17" in the browser's time zone. */
export function formatDate(time: number): string {
  const date = new Date(time);
  return [date.getFullYear(), date.getMonth() + 1, date.getDate()].map(twoDigits).join('-');
}

/** Formats a time as local date and time of day. A time beyond the range of `Date` stays a number. */
export function formatDateTime(time: number): string {
  if (Number.isNaN(new Date(time).getTime())) return String(time);
  return `${formatDate(time)} ${formatClock(time)}`;
}

/** Formats a time in UTC with milliseconds. A time beyond the range of `Date` stays a number. */
export function formatUtc(time: number): string {
  const date = new Date(time);
  return Number.isNaN(date.getTime()) ? String(time) : date.toISOString();
}

/** Quotes a string as one word of a POSIX shell, in which nothing is expanded. */
export function quoteForShell(text: string): string {
  return `'${text.replaceAll("'", `'\\''`)}'`;
}

function twoDigits(value: number): string {
  return String(value).padStart(2, '0');
}
