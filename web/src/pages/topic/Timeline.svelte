<!-- @component The volume of a topic over time, with a brush that selects a range. A range without an end is live. -->
<script lang="ts">
  import type { Schemas } from '../../api/client';
  import { formatClock, formatCount, formatDate, formatDateTime, formatDuration, plural } from '../../format';
  import type { StoredRecord } from '../../records/payload';
  import {
    clamp,
    DAY_MS,
    dragBrush,
    findTicks,
    hasBurst,
    roundStep,
    type Brush,
    type Grip,
  } from './timeline';

  interface Props {
    volume: Schemas['TopicVolume'];
    width: number;
    from?: number;
    to?: number;
    /** The records that match the filter, if there is one. All others are grey. */
    matches?: StoredRecord[];
    onselect: (from: number, to?: number) => void;
  }
  let { volume: newestVolume, width, from, to, matches, onselect }: Props = $props();

  const HEIGHT = 84;
  const TOP = 20;
  const EDGES = ['start', 'end'] as const;

  /**
   * The drag in progress. It holds the volume from its start, so that the bars do not move during the drag.
   */
  let drag = $state.raw<{ grip: Grip; origin: number; volume: Props['volume'] }>();
  let pointer = $state<number>();

  const volume = $derived(drag?.volume ?? newestVolume);
  const buckets = $derived(volume.counts.length);
  const barWidth = $derived(width / buckets);
  const max = $derived(Math.max(...volume.counts));
  const compressed = $derived(hasBurst(volume.counts));
  const tickStep = $derived(roundStep(volume.to - volume.from, width / 100));

  const selection = $derived.by((): Brush => {
    const start = clamp(Math.floor(bucketAt(from ?? volume.from)), 0, buckets - 1);
    return { start, end: clamp(Math.ceil(bucketAt(to ?? volume.to)), start + 1, buckets) };
  });
  const brush = $derived(
    drag ? dragBrush(selection, drag.grip, drag.origin, pointer ?? drag.origin, buckets) : selection,
  );
  const active = $derived(drag !== undefined || from !== undefined || to !== undefined);

  const counts = $derived.by(() => {
    if (!matches) return volume.counts;
    const found: Record<number, number> = {};
    for (const { timestamp } of matches) {
      const bucket = Math.floor(bucketAt(timestamp));
      found[bucket] = (found[bucket] ?? 0) + 1;
    }
    return volume.counts.map((count, bucket) => Math.min(count, found[bucket] ?? 0));
  });

  const caption = $derived.by(() => {
    if (pointer !== undefined && !drag) return describe(dragBrush(brush, 'new', pointer, pointer, buckets));
    return active
      ? describe(brush)
      : `Records per ${formatDuration(volume.bucket_ms)}, at most ${formatCount(max)}${compressed ? ', square-root scale' : ''}.${width > 500 ? ' Drag to select a range.' : ''}`;
  });

  function bucketAt(time: number): number {
    return (time - volume.from) / volume.bucket_ms;
  }

  function timeAt(bucket: number): number {
    return volume.from + bucket * volume.bucket_ms;
  }

  function describe({ start, end }: Brush): string {
    const records = volume.counts.slice(start, end).reduce((sum, count) => sum + count, 0);
    return `${plural(records, 'record')} in ${formatDuration(timeAt(end) - timeAt(start))} from ${formatDateTime(timeAt(start))}`;
  }

  function labelTick(time: number): string {
    const clock = formatClock(time);
    return tickStep >= DAY_MS || clock === '00:00:00'
      ? formatDate(time)
      : clock.slice(0, tickStep < 60_000 ? 8 : 5);
  }

  function drawBars(values: number[], { start, end }: Brush = { start: 0, end: buckets }): string {
    return values
      .map((count, bucket) =>
        count && bucket >= start && bucket < end
          ? `M${(bucket + 0.5) * barWidth} ${HEIGHT}v${-Math.max(1.5, (count / max) ** (compressed ? 0.5 : 1) * (HEIGHT - TOP - 4))}`
          : '',
      )
      .join('');
  }

  function track(event: PointerEvent & { currentTarget: Element }): number {
    return (pointer = (event.clientX - event.currentTarget.getBoundingClientRect().left) / barWidth);
  }

  function startDrag(event: PointerEvent & { currentTarget: Element }) {
    if (event.button !== 0) return;
    const grip = ((event.target as SVGElement).dataset.grip ?? 'new') as Grip;
    drag = { grip, origin: track(event), volume };
    event.currentTarget.setPointerCapture(event.pointerId);
  }

  function endDrag() {
    if (drag) select(brush);
    drag = pointer = undefined;
  }

  function moveEdge(event: KeyboardEvent, edge: Grip) {
    const step = { ArrowLeft: -1, ArrowRight: 1, PageDown: -10, PageUp: 10, Home: -buckets, End: buckets }[
      event.key
    ];
    if (!step) return;
    event.preventDefault();
    select(dragBrush(brush, edge, 0, step, buckets));
  }

  function select({ start, end }: Brush) {
    onselect(timeAt(start), end < buckets ? timeAt(end) : undefined);
  }
</script>

<svg
  width="100%"
  height={HEIGHT + 18}
  class={{ active }}
  role="group"
  aria-label="Timeline"
  onpointerdown={startDrag}
  onpointermove={track}
  onpointerup={endDrag}
  onpointercancel={() => (drag = undefined)}
  onpointerleave={() => (pointer = undefined)}
>
  {#if active}
    <rect
      class="brush"
      data-grip={brush.end - brush.start < buckets ? 'all' : 'new'}
      x={brush.start * barWidth}
      y={TOP}
      width={(brush.end - brush.start) * barWidth}
      height={HEIGHT - TOP}
    />
  {/if}
  <g class="bars" stroke-width={Math.max(1, barWidth * 0.78)}>
    {#if matches}<path class="dropped" d={drawBars(volume.counts)} />{/if}
    <path d={drawBars(counts)} />
    {#if active}<path class="selected" d={drawBars(counts, brush)} />{/if}
  </g>
  <path class="axis2" d="M0 {HEIGHT}H{width}" />
  {#each findTicks(volume.from, volume.to, tickStep) as time (time)}
    {const x = $derived(bucketAt(time) * barWidth)}
    <path class="axis2" d="M{x} {HEIGHT}v5" />
    {#if x < width - 70}<text class="t-dim t-small t-num" x={x + 5} y={HEIGHT + 14}>
        {labelTick(time)}
      </text>{/if}
  {/each}
  <text class="t-dim t-small t-num" y="10">{caption}</text>
  {#each EDGES as edge (edge)}
    <rect
      class="handle"
      data-grip={edge}
      x={brush[edge] * barWidth - 2}
      y={TOP}
      width="4"
      height={HEIGHT - TOP}
      rx="2"
      role="slider"
      tabindex="0"
      aria-label="Range {edge}"
      aria-valuemin="0"
      aria-valuemax={buckets}
      aria-valuenow={brush[edge]}
      aria-valuetext={formatDateTime(timeAt(brush[edge]))}
      onkeydown={(event) => moveEdge(event, edge)}
    />
  {/each}
</svg>

<style>
  svg {
    cursor: crosshair;
    touch-action: pan-y;
    user-select: none;
  }
  .bars {
    stroke: var(--water-2);
    pointer-events: none;
  }
  .selected {
    stroke: var(--water);
  }
  .dropped {
    stroke: var(--line-2);
    opacity: 0.6;
  }
  .brush {
    fill: var(--water-fill);
    opacity: 0.7;
  }
  [data-grip='all'] {
    cursor: grab;
  }
  /* The invisible stroke makes the handle 24 px wide for a pointer. */
  .handle {
    fill: transparent;
    stroke: transparent;
    stroke-width: 20;
    cursor: ew-resize;
  }
  .active .handle,
  .handle:focus-visible {
    fill: var(--water);
  }
</style>
