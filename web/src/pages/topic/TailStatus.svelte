<!-- @component What the live table shows, what waits, and what it leaves out. -->
<script lang="ts">
  import { formatCount, plural } from '../../format';
  import type { Query } from '../../links';
  import type { Filter } from '../../records/filter';
  import type { Tail } from '../../state/tail.svelte';

  interface Props {
    tail: Tail;
    filter: Filter;
    paused: boolean;
    /** The number of stored offsets in the whole topic. */
    stored: number;
    onjump: (query: Query) => void;
  }
  let { tail, filter, paused, stored, onjump }: Props = $props();

  const ANNOUNCE_MS = 10_000;
  const LAG_NOTICEABLE = 10_000;

  const { received, matched, dropped, removed, lag } = $derived(tail.counts);
  const hidden = $derived(matched - tail.waiting - tail.rows.length);
  let announcement = $state('');

  $effect(() => {
    const timer = setInterval(() => (announcement = `${plural(matched, 'record')} received`), ANNOUNCE_MS);
    return () => clearInterval(timer);
  });

  /** Selects a range before the oldest row that is as long as the range of the rows. */
  function showEarlier() {
    const oldest = tail.rows.at(-1)?.timestamp ?? 0;
    const span = Math.max(1000, (tail.rows[0]?.timestamp ?? 0) - oldest);
    onjump({ start: Math.max(0, oldest - span), end: oldest + 1 });
  }
</script>

<p>
  {#if paused && tail.waiting > 0}<b class="wait">
      Paused. {plural(tail.waiting, 'new record is', 'new records are')} waiting.
    </b>{:else if paused}<b class="wait">Paused.</b>{/if}
  {#if !tail.caughtUp && received + dropped === 0}
    {tail.error ? '' : 'Loading…'}
  {:else if filter.terms.length > 0}
    {formatCount(matched)} of the last {plural(received + dropped, 'record')} match.
    {#if filter.module}The broker dropped {formatCount(dropped)} and did not send them.{/if}
  {:else}
    {plural(tail.rows.length, 'record')}, newest first.
  {/if}
  {#if hidden > 0}{formatCount(hidden)} earlier ones have left the table.{/if}
  {#if removed > 0}<span class="wait">
      {plural(removed, 'offset')} were removed before they were read.
    </span>{/if}
  {#if lag > LAG_NOTICEABLE}<span class="wait">{formatCount(lag)} more to read.</span>{/if}
</p>
{#if lag > LAG_NOTICEABLE}
  <progress aria-label="Records read" value={received + dropped} max={received + dropped + lag}></progress>
  <button class="btn small" onclick={() => onjump({})}>Skip to the end</button>
{:else if filter.terms.length > 0}
  <button class="btn small" onclick={() => onjump({ start: 0 })}>Search from the start</button>
{:else if tail.rows.length > 0 && stored > tail.rows.length + tail.waiting}
  <button class="btn small" onclick={showEarlier}>Show earlier records</button>
{/if}
<span class="hide" aria-live="polite">{announcement}</span>
