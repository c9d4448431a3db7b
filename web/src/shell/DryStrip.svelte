<!-- @component In place of the throughput, for a user who may not see it. It also reports a lost connection. -->
<script lang="ts">
  import { session } from '../state/session.svelte';

  /** `explained` is true if the page itself names the missing permission. */
  let { explained = false }: { explained?: boolean } = $props();

  const lost = $derived(session.error && !session.error.problem);
</script>

<div class={{ lost }}>
  <b class="fail" aria-live="polite">{lost ? 'The broker does not respond.' : ''}</b>
  {#if !lost && !explained}<span class="dim">Rates need the permission to describe the cluster.</span>{/if}
</div>

<style>
  div {
    display: flex;
    align-items: center;
    min-height: 36px;
    padding: 0 var(--page-margin);
    border-block: 1px dashed var(--line-2);
  }
  .lost {
    border-color: var(--fail-mark);
  }
</style>
