// Reads the counters and gauges of `/metrics`.

import { formatBytes, formatDateTime, formatDuration, formatRate } from '../../format';

export interface Metric {
  name: string;
  help: string;
  /** The sum over all labels. */
  value: number;
}

/** Matches the metrics whose sum over all labels is meaningless. */
const WITHOUT_SUM = /_(catch_up_seconds|loss_in_seconds|build_info|start_time_seconds|module_counter_total)$/;

/** Rewrites of a metric's name, in order, that turn it into a label. */
const LABEL_RULES: [RegExp, string][] = [
  [/^levada | total$/g, ''],
  [/^work seconds$/, 'CPU time of heavy work'],
  [/^connections wanted$/, 'configured connection limit'],
  [/^connections max$/, 'connection limit'],
  [/^groups written$/, 'write groups'],
  [/^groups$/, 'consumer groups'],
  [/^process max fds$/, 'open file limit'],
  [/^process open fds$/, 'open files'],
  [/cpu seconds$/, 'CPU time'],
  [/( timestamp)? seconds$/, ''],
  [/( bytes)? max$/, ' limit'],
  [/memory bytes$/, 'memory'],
  [/^clock doubted/, 'unexplained clock jump'],
  [/^reads held/, 'unsent read'],
  [/^store checked/, 'last object storage check'],
  [/^store swept/, 'last garbage collection'],
  [/^store sweep/, 'garbage collection'],
  [/^store/, 'object storage'],
  [/^table/, 'Iceberg table'],
  [/^sync/, 'fsync'],
  [/viewers/, 'subscribers'],
  [/^websocket/, 'WebSocket'],
];

/** Parses the Prometheus text format. Histograms are left out. */
export function parseMetrics(text: string): Metric[] {
  // Not the flag `m`: for it, a line also ends at characters that a user's name in a label can have.
  const lines = text.split('\n');
  const matches = (pattern: RegExp) =>
    lines.map((line) => pattern.exec(line)).filter((match) => match !== null);
  const help = new Map(matches(/^# HELP (\w+) (.*?)\.?$/).map(([, name, text]) => [name, text]));
  const metrics = new Map<string, Metric>();
  for (const [, name = '', value] of matches(/^(\w+)(?:\{.*\})? (\S+)$/s)) {
    const description = help.get(name) ?? help.get(name.replace(/_total$/, ''));
    if (description && !WITHOUT_SUM.test(name))
      metrics.set(name, { name, help: description, value: (metrics.get(name)?.value ?? 0) + Number(value) });
  }
  return [...metrics.values()];
}

/** A short label for a metric: `levada_http_requests_total` is "HTTP requests". */
export function labelOf(name: string): string {
  return LABEL_RULES.reduce((text, [from, to]) => text.replace(from, to), name.replaceAll('_', ' '))
    .replace(/\b(http|isr|sql|tls|wal)\b/, (acronym) => acronym.toUpperCase())
    .replace(/^./, (first) => first.toUpperCase());
}

export function formatMetric({ name, value }: Metric): string {
  if (/_(expiry|timestamp)_seconds$/.test(name)) return value > 0 ? formatDateTime(value * 1000) : 'none';
  if (/_seconds(_total)?$/.test(name)) return formatDuration(value * 1000);
  return name.includes('_bytes') ? formatBytes(value) : formatRate(value);
}

/** Whether a metric shows a problem: it is above zero, and is a gauge that is zero while all is well. */
export function isFault({ name, value }: Metric): boolean {
  return (
    value > 0 &&
    /_(damaged_ranges|partitions_unavailable|compaction_failing|clock_doubted_seconds|processors_failed)$/.test(
      name,
    )
  );
}
