<!-- @component A number over time. All plots of a page share one cursor. -->
<script lang="ts" module>
  /** The position of the pointer, from 0 at the left to 1 at the right. */
  let cursor = $state<number>();
</script>

<script lang="ts">
  import { formatDuration, formatRate } from '../format';
  import { seriesPaths } from './shapes';

  interface Props {
    title: string;
    /** One value for each second; the last one is the current value. */
    values: number[];
    unit?: string;
    format?: (value: number) => string;
    waiting?: boolean;
  }
  let { title, values, unit = '', format = formatRate, waiting = false }: Props = $props();

  const WIDTH = 300;
  const HEIGHT = 64;

  const paths = $derived(seriesPaths(values, WIDTH, HEIGHT));
  const last = $derived(Math.max(0, values.length - 1));
  const index = $derived(Math.round((cursor ?? 1) * last));
  const value = $derived(values[index]);
  const ageSeconds = $derived(cursor === undefined ? last : last - index);
  const range = $derived(
    values.length ? `${format(Math.min(...values))} to ${format(Math.max(...values))}` : 'no samples yet',
  );

  function moveCursor(event: PointerEvent & { currentTarget: Element }) {
    const box = event.currentTarget.getBoundingClientRect();
    cursor = Math.min(1, Math.max(0, (event.clientX - box.left) / box.width));
  }

  $effect(() => () => (cursor = undefined));
</script>

<figure>
  <figcaption>
    <b>{title}</b>
    <span class="value num nb">
      {value === undefined ? '–' : format(value)} <small class="dim">{unit}</small>
    </span>
  </figcaption>
  <svg
    viewBox="0 0 {WIDTH} {HEIGHT}"
    width="100%"
    height={HEIGHT}
    preserveAspectRatio="none"
    role="img"
    aria-label="{title}: {range}"
    onpointermove={moveCursor}
    onpointerleave={() => (cursor = undefined)}
  >
    <path class="axis" d="M0 {HEIGHT}H{WIDTH}" />
    <path class={waiting ? 'a-wait' : 'a-fill'} d={paths.area} />
    <path class={waiting ? 'l-wait' : 'a-line'} d={paths.line} />
    {#if cursor !== undefined}<path class="cursor" d="M{cursor * WIDTH} 0V{HEIGHT}" />{/if}
  </svg>
  <p class="dim num">
    <span>{ageSeconds ? `${formatDuration(ageSeconds * 1000)} ago` : 'now'}</span><span>{range}</span>
  </p>
</figure>

<style>
  figure {
    min-width: 0;
  }
  figcaption,
  p {
    display: flex;
    justify-content: space-between;
    align-items: baseline;
    gap: 8px;
  }
  svg {
    margin: 10px 0 2px;
  }
  path {
    vector-effect: non-scaling-stroke;
  }
  .value {
    font-size: 17px;
    font-weight: 560;
  }
  small {
    font-size: 12px;
    font-weight: 400;
  }
  p {
    font-size: 11px;
  }
  .cursor {
    stroke: var(--ink-2);
  }
</style>
