<!-- @component Something that needs attention, and has not failed. -->
<script lang="ts">
  import type { Snippet } from 'svelte';

  let { title, children, actions }: { title: string; children: Snippet; actions?: Snippet } = $props();
</script>

<div class="notice" role="note" aria-label={title}>
  <b>{title}</b>
  <div class="text">{@render children()}</div>
  {@render actions?.()}
</div>

<style>
  .notice {
    display: flex;
    flex-wrap: wrap;
    align-items: baseline;
    gap: 4px 16px;
    padding: 8px 12px;
    border-radius: 5px;
    background: var(--wait-fill);
  }
  .text {
    flex: 1 1 280px;
    min-width: 0;
    overflow-wrap: anywhere;
  }
</style>
