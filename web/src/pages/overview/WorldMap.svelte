<!-- @component Records on a world map, newest first. The size of a dot shows the record's magnitude, if it has one. -->
<script lang="ts">
  import { plural } from '../../format';
  import { dotsPath, landPath, MAP_HEIGHT, MAP_WIDTH, type MapPoint } from './map';

  let { points }: { points: MapPoint[] } = $props();

  const DOT_SIZES = [3.4, 4.6, 6.5, 9.5, 14];

  let width = $state(0);
  const newest = $derived(points[0]);
  const strongest = $derived(
    newest && points.reduce((a, b) => (Number(b.magnitude) > Number(a.magnitude) ? b : a)),
  );

  function sizeOf({ magnitude }: MapPoint): number {
    return Math.max(0, Math.min(DOT_SIZES.length - 1, Math.floor(Number(magnitude) - 1.5) || 0));
  }
</script>

{#snippet label({ x, y, magnitude, place }: MapPoint, lift: number)}
  {const side = $derived(x > MAP_WIDTH * 0.75 ? -1 : 1)}
  <text
    class="t-name t-small halo"
    transform="translate({x + 10 * side} {y}) scale({MAP_WIDTH / width})"
    y={4 - lift}
    text-anchor={side < 0 ? 'end' : 'start'}
  >
    {magnitude}
    {place?.replace(/^\d.* of /, '')}
  </text>
{/snippet}

<div bind:clientWidth={width}>
  <svg class="land" viewBox="0 0 {MAP_WIDTH} {MAP_HEIGHT}" aria-hidden="true"><path d={landPath()} /></svg>
  <svg
    class="records"
    viewBox="0 0 {MAP_WIDTH} {MAP_HEIGHT}"
    role="img"
    aria-label="Map of {plural(points.length, 'record')}"
  >
    {#each DOT_SIZES as size, index (size)}
      <path
        opacity="0.5"
        stroke-width={size}
        d={dotsPath(points.filter((point) => sizeOf(point) === index))}
      />
    {/each}
    {#if newest && strongest}
      <path stroke-width="5" d={dotsPath(points.slice(0, 3))} />
      {#key newest}<circle cx={newest.x} cy={newest.y} r="13" />{/key}
      {#if width > 500}
        {#if strongest !== newest}{@render label(strongest, 0)}{/if}
        {@render label(newest, 18)}
      {/if}
    {/if}
  </svg>
</div>

<style>
  div {
    position: relative;
  }
  svg {
    overflow: hidden;
    stroke-linecap: round;
  }
  .land {
    stroke: var(--line-2);
    stroke-width: 2.7;
    opacity: 0.8;
  }
  /* In a layer of their own, new records do not make the browser paint the land again. */
  .records {
    position: absolute;
    inset: 0;
    stroke: var(--water);
    will-change: transform;
  }
  circle {
    fill: none;
    opacity: 0.6;
    transform-box: fill-box;
    transform-origin: center;
    animation: spread 0.8s var(--ease);
  }
  @keyframes spread {
    from {
      transform: scale(0.2);
      opacity: 1;
    }
  }
</style>
