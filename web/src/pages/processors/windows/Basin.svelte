<!-- @component One window inside an SVG. It is open at the top while it accepts records; `fill` is from 0 to 1. -->
<svelte:options namespace="svg" />

<script lang="ts">
  let { width, height, fill, open }: { width: number; height: number; fill: number; open: boolean } =
    $props();
</script>

<rect class="basin" {width} {height} />
<rect class={['level', { open }]} {width} {height} style:scale="1 {fill}" />
<path class={{ open }} d="M0 0v{height}h{width}V0{open ? '' : 'z'}" />

<style>
  .basin {
    fill: var(--sheet);
  }
  .level {
    fill: var(--water-fill);
    transform-box: fill-box;
    transform-origin: bottom;
    transition: scale var(--calm) var(--ease);
  }
  .level.open {
    fill: var(--water-2);
    opacity: 0.65;
  }
  path {
    fill: none;
    stroke: var(--bank);
  }
  path.open {
    stroke: var(--water);
    stroke-width: 1.5;
  }
</style>
