<!-- @component The trend of a number that is written beside it. -->
<script lang="ts">
  import { seriesPaths } from './shapes';

  let {
    values,
    waiting = false,
    width = 96,
    height = 20,
  }: { values: number[]; waiting?: boolean; width?: number; height?: number } = $props();

  const paths = $derived(seriesPaths(values, width, height));
</script>

<svg {width} {height} aria-hidden="true">
  <path class={waiting ? 'a-wait' : 'node-area'} d={paths.area} />
  <path class={waiting ? 'l-wait' : 'node-line'} d={paths.line} />
</svg>
