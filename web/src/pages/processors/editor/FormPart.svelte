<!-- @component One stage of the form. A channel at the left connects the stages. -->
<script lang="ts">
  import type { Snippet } from 'svelte';

  let { title, children, actions }: { title: string; children?: Snippet; actions?: Snippet } = $props();
</script>

<div class="part" role="group" aria-label={title}>
  <div class="actions">
    <h2>{title}</h2>
    {@render actions?.()}
  </div>
  {#if children}<div class="fields">{@render children()}</div>{/if}
</div>

<style>
  .part {
    position: relative;
    padding: 0 0 24px 36px;
  }
  .part:not(:last-of-type)::before {
    content: '';
    position: absolute;
    inset: 12px auto -12px 5px;
    width: 6px;
    border-inline: 1px solid var(--bank);
    background: var(--water-fill);
  }
  .part::after {
    content: '';
    position: absolute;
    top: 4px;
    left: 0;
    width: 14px;
    height: 14px;
    border: 2px solid var(--water);
    border-radius: 50%;
    background: var(--sheet);
  }
  h2 {
    margin-right: auto;
    font-size: 15px;
    line-height: 26px;
  }
  .fields {
    display: grid;
    grid-template-columns: repeat(auto-fill, minmax(170px, 1fr));
    gap: 12px;
    margin-top: 8px;
  }
</style>
