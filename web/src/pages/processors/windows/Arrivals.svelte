<!-- @component A line for each record of a window, from its event time to its place in the order of arrival. -->
<script lang="ts">
  /** `counted` and `late` are event times, in the order of arrival. */
  let { counted, late, span }: { counted: number[]; late: number[]; span?: { start: number; end: number } } =
    $props();

  let width = $state(0);
  const start = $derived(span?.start ?? Math.min(...counted));
  const length = $derived((span?.end ?? Math.max(...counted)) - start || 1);

  function pathsOf(times: number[], firstPlace: number) {
    const points = times.map((time, index) => ({
      top: ((time - start) / length) * width,
      bottom: ((firstPlace + index + 0.5) / (counted.length + late.length)) * width,
    }));
    return {
      lines: points.map(({ top, bottom }) => `M${top} 18v12C${top} 56 ${bottom} 46 ${bottom} 72`).join(''),
      dots: points.map(({ bottom }) => `M${bottom} 72h0`).join(''),
    };
  }
</script>

<div bind:clientWidth={width}>
  <svg
    width="100%"
    height="96"
    role="img"
    aria-label="The event time and the order of arrival of each record"
  >
    <rect class="a-fill" y="18" {width} height="12" />
    <path class="axis2" d="M0 30H{width}M0 72H{width}" />
    {#each [pathsOf(counted, 0), pathsOf(late, counted.length)] as { lines, dots }, index (index)}
      <g class={index === 0 ? 'node-line' : 'l-wait'}>
        <path d={lines} /><path d={dots} stroke-width="6" stroke-linecap="round" />
      </g>
    {/each}
    <text class="t-dim t-small" y="11">event time</text>
    <text class="t-dim t-small" y="92">order of arrival</text>
  </svg>
</div>

<style>
  div {
    margin-top: 12px;
    overflow: hidden;
  }
</style>
