<!-- @component Records in transit, inside an SVG. Flecks move while the rate is above zero. -->
<svelte:options namespace="svg" />

<script lang="ts">
  import { channelWidth } from './shapes';

  let { d, rate, rateMax = rate }: { d: string; rate: number; rateMax?: number } = $props();

  const width = $derived(channelWidth(rate, rateMax));
  const lanes = $derived(width > 14 ? [-0.28, 0, 0.28] : width > 8 ? [-0.2, 0.2] : [0]);
</script>

<path class="c-bank" stroke-width={width + 2} {d} />
<path class="c-water" stroke-width={width} {d} />
{#if rate > 0}
  {#each lanes as lane, index (index)}
    <path
      class="c-fleck"
      style:animation-duration="{3 / lanes.length}s"
      stroke-dasharray={lanes.length > 2 ? '5 19' : '3 45'}
      style:--phase="{index * 17}px"
      transform="translate(0 {lane * width})"
      {d}
    />
  {/each}
{/if}
