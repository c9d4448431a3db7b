<!-- @component The trend of a number that is written beside it. -->
<script lang="ts">
  import { seriesPaths } from './shapes';

  let {
    values,
    waiting = false,
    width = 96,
    height = 20,
  }: { values: number[]; waiting?: boolean; width?: number; height?: number } = $props();

  // More than one point for 3 px looks like noise, so each point is the peak of several values.
  const span = $derived(Math.ceil((3 * values.length) / width) || 1);
  const peaks = $derived(
    Array.from({ length: Math.ceil(values.length / span) }, (_, index) =>
      Math.max(...values.slice(index * span, (index + 1) * span)),
    ),
  );
  const paths = $derived(seriesPaths(peaks, width, height));
</script>

<svg {width} {height} aria-hidden="true">
  <path class={waiting ? 'a-wait' : 'node-area'} d={paths.area} />
  <path class={waiting ? 'l-wait' : 'node-line'} d={paths.line} />
</svg>
