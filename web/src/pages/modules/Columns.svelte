<!-- @component The layout of the module pages. The side column is at the left, or on narrow screens at the end. -->
<script lang="ts">
  import type { Snippet } from 'svelte';

  let { side, children }: { side: Snippet; children: Snippet } = $props();
</script>

<div class="columns">
  <div class="stack">{@render children()}</div>
  <div class="stack side">{@render side()}</div>
</div>

<style>
  .columns {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: 32px 40px;
    margin-top: 24px;
    overflow-wrap: anywhere;
  }
  @media (min-width: 1181px) {
    .columns {
      grid-template-columns: 264px minmax(0, 1fr);
    }
    .side {
      order: -1;
    }
  }
</style>
