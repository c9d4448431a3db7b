<!-- @component The progress of a read or search through stored records, and the button that cancels or continues it. -->
<script lang="ts">
  import { formatCount, plural } from '../../format';
  import type { History } from './history.svelte';

  let { history, filtered }: { history: History; filtered: boolean } = $props();

  const reading = $derived(history.status === 'reading');
  const hidden = $derived(history.matched - history.rows.length);
</script>

<p aria-live={reading ? 'off' : 'polite'}>
  {#if reading && history.checked === 0}Loading…{:else}
    {filtered
      ? plural(history.matched, 'record matches', 'records match')
      : plural(history.matched, 'record')}, oldest first.
    {#if history.status === 'complete'}
      The whole range was read.
    {:else}
      Read {formatCount(history.checked)} of {plural(history.total, 'offset')}.
    {/if}{/if}
  {#if hidden > 0}The first {formatCount(hidden)} have left the table.{/if}
</p>
{#if history.status !== 'complete'}
  <progress aria-label="Offsets read" value={history.checked} max={history.total || 1}></progress>
  <button class="btn small" onclick={() => (reading ? history.stop() : history.start())}>
    {reading ? 'Cancel' : 'Read more'}
  </button>
{/if}
