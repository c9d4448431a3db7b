<!-- @component The entries of the audit topic, newest first and live. Later pages pause it. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import Icon from '../../components/Icon.svelte';
  import PageButtons from '../../components/PageButtons.svelte';
  import Problem from '../../components/Problem.svelte';
  import QueryFilter from '../../components/QueryFilter.svelte';
  import Scroller from '../../components/Scroller.svelte';
  import State from '../../components/State.svelte';
  import Status from '../../components/Status.svelte';
  import Time from '../../components/Time.svelte';
  import { formatCount, plural } from '../../format';
  import { recordHref } from '../../links';
  import { ROWS_MAX } from '../../records/rows';
  import { router } from '../../state/router.svelte';
  import { Tail } from '../../state/tail.svelte';
  import { AUDIT_TOPIC, entryOf, matches } from './entries';

  const PAGE_SIZE = 50;
  const OUTCOMES = { All: undefined, Done: 'done', Denied: 'denied' };

  const search = $derived(router.query('search'));
  const principal = $derived(router.query('principal'));
  const outcome = $derived(router.query('outcome'));
  const readsAll = $derived(router.query('from') === 'earliest');
  const filtered = $derived(Boolean(search ?? principal ?? outcome));

  const tail = $derived.by(() => {
    const filter = { search, principal, outcome };
    return new Tail(AUDIT_TOPIC, readsAll ? 'earliest' : `tail:${ROWS_MAX}`, {
      terms: [],
      matches: (record) => matches(entryOf(record), filter),
    });
  });
  const { received, matched } = $derived(tail.counts);
  let page = $state(0);

  $effect(() => {
    const started = tail;
    untrack(() => started.start());
    page = 0;
    return () => started.stop();
  });
  $effect(() => tail.setPaused(page > 0));
</script>

<div class="filters">
  <QueryFilter parameter="search" label="Search entries" />
  <nav class="seg" aria-label="Outcome">
    {#each Object.entries(OUTCOMES) as [label, value] (label)}
      <a href={router.withQuery({ outcome: value })} aria-current={outcome === value || undefined}>{label}</a>
    {/each}
  </nav>
  {#if principal}
    <a class="chip" href={router.withQuery({ principal: undefined })}>
      <span class="hide">Remove the filter</span><span class="clip">by {principal}</span><Icon name="close" />
    </a>
  {/if}
  <p class="status mid num">
    {#if tail.caughtUp && !tail.error}
      <Status kind={page > 0 ? 'waiting' : 'running'} text={page > 0 ? 'Paused.' : 'Live.'} />
      {filtered ? `${formatCount(matched)} of ` : ''}{plural(received, 'entry', 'entries')}
    {/if}
  </p>
  {#if filtered && !readsAll && received >= ROWS_MAX}
    <a class="btn small" href={router.withQuery({ from: 'earliest' })}>Search from the start</a>
  {/if}
</div>

<Problem error={tail.error} />
{#if tail.rows.length > 0}
  <Scroller label="Entries">
    <table>
      <thead>
        <tr>
          <th>Time</th><th>Principal</th><th>Action</th><th class="opt">Resource</th><th class="opt">
            Address
          </th><th class="opt">Outcome</th>
        </tr>
      </thead>
      <tbody>
        {#each tail.rows.slice(page * PAGE_SIZE, (page + 1) * PAGE_SIZE) as record (record.offset)}
          {const entry = $derived(entryOf(record))}
          {#snippet result()}
            <Status kind={entry.outcome === 'denied' ? 'failed' : 'running'} text={entry.outcome} />
            {#if entry.count > 1}<span class="mid num nb">{formatCount(entry.count)} times</span>{/if}
          {/snippet}
          <tr>
            <td class="time mid">
              <a href={recordHref(AUDIT_TOPIC, record.partition, record.offset)}><Time ms={entry.time} /></a>
            </td>
            <td class="prose who">
              {#if entry.principal}<a href={router.withQuery({ principal: entry.principal })}>
                  <b>{entry.principal}</b>
                </a>
              {:else}<span class="dim">unknown</span>{/if}
              {#if entry.subject}<span class="mid">for {entry.subject}</span>{/if}
            </td>
            <td class="prose">
              {entry.action}
              <div class="narrow"><span class="mid">{entry.resource}</span><br />{@render result()}</div>
            </td>
            <td class="prose mid opt">{entry.resource}</td>
            <td class="mono mid opt">{entry.address ?? ''}</td>
            <td class="opt">{@render result()}</td>
          </tr>
        {/each}
      </tbody>
    </table>
  </Scroller>
  <PageButtons bind:page size={PAGE_SIZE} total={tail.rows.length} what="entries" />
{:else if tail.caughtUp}
  <State
    kind="empty"
    title={filtered ? 'No entry matches' : 'No entries yet'}
    text="New entries appear here at once."
  />
{:else if !tail.error}
  <State kind="loading" title="Reading the entries" />
{/if}

<style>
  .status {
    margin-left: auto;
  }
  .chip {
    max-width: 240px;
  }
  .time {
    width: 0;
  }
  td.who {
    min-width: 84px;
  }

  @media (max-width: 760px) {
    .time :global(time) {
      white-space: normal;
    }
  }
</style>
