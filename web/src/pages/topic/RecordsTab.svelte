<!--
@component The records of a topic. The URL has the state: `filter`, the open `record`, and one position:

- none, or `since=MS`: live, from the newest records or from that time
- `start=MS`, with an optional `end=MS`: stored records of all partitions
- `offset=PARTITION:OFFSET`: stored records of one partition
-->
<script lang="ts">
  import { untrack } from 'svelte';
  import { countOffsets, readRecord, type Topic } from '../../api/topics';
  import Icon from '../../components/Icon.svelte';
  import Problem from '../../components/Problem.svelte';
  import RecordView from '../../components/RecordView.svelte';
  import State from '../../components/State.svelte';
  import { href, type Query } from '../../links';
  import { parseFilter } from '../../records/filter';
  import { parsePosition, positionOf, type StoredRecord } from '../../records/payload';
  import { Resource } from '../../state/resource.svelte';
  import { router } from '../../state/router.svelte';
  import { Tail, tailOf } from '../../state/tail.svelte';
  import ExportDialog from './ExportDialog.svelte';
  import FilterBar from './FilterBar.svelte';
  import { History } from './history.svelte';
  import HistoryStatus from './HistoryStatus.svelte';
  import JumpDialog from './JumpDialog.svelte';
  import RecordTable from './RecordTable.svelte';
  import TailStatus from './TailStatus.svelte';
  import Timeline from './Timeline.svelte';
  import { readVolume } from './volume';

  let { topic }: { topic: Topic } = $props();

  const TAIL_RECORDS = 500;
  const FILTERED_TAIL_RECORDS = 10_000;

  const name = $derived(topic.name);
  const since = $derived(timeParameter('since'));
  const start = $derived(timeParameter('start'));
  const end = $derived(timeParameter('end'));
  const offset = $derived(router.query('offset'));
  const openPosition = $derived(router.query('record'));
  const filterText = $derived(router.query('filter'));
  const filter = $derived(parseFilter(filterText));
  const filtered = $derived(filter.terms.length > 0);

  let jumps = $state(0);
  let pausedByUser = $state(false);
  let scrollTop = $state(0);
  let width = $state(0);
  let jumping = $state(false);
  let exported = $state.raw<StoredRecord[]>();
  /**
   * The record that the user clicked. A module can emit several records with one offset, so a position does
   * not always identify a row.
   */
  let clicked = $state.raw<StoredRecord>();

  const source = $derived.by(() => {
    void jumps;
    if (offset || start !== undefined)
      return new History(
        name,
        { position: parsePosition(offset), from: start || undefined, to: end },
        filter,
      );
    const newest = tailOf(
      filtered ? FILTERED_TAIL_RECORDS : TAIL_RECORDS,
      untrack(() => topic.partitions.length),
    );
    return new Tail(name, since === undefined ? newest : `time:${since}`, filter);
  });
  const tail = $derived(source instanceof Tail ? source : undefined);
  const loading = $derived(source instanceof Tail ? !source.caughtUp : source.status === 'reading');
  const paused = $derived(pausedByUser || scrollTop > 0 || openPosition !== undefined);

  const selected = $derived(
    openPosition
      ? [clicked, ...source.rows].find((row) => row && positionOf(row) === openPosition)
      : undefined,
  );
  const linked = new Resource(async () => {
    const position = parsePosition(openPosition);
    return position && !selected ? readRecord(name, position) : undefined;
  });
  const openRecord = $derived(selected ?? (openPosition && !linked.error ? linked.value : undefined));
  const volume = new Resource(() => readVolume(name, innerWidth > 760 ? 200 : 80), 3000);

  $effect(() => {
    const started = source;
    untrack(() => started.start());
    scrollTop = 0;
    clicked = undefined;
    return () => started.stop();
  });
  $effect(() => tail?.setPaused(paused));

  function timeParameter(parameter: string): number | undefined {
    const time = Number(router.query(parameter));
    return Number.isSafeInteger(time) ? time : undefined;
  }

  function jump(position: Query) {
    router.go(href('topics', name, { filter: filterText, ...position }));
    pausedByUser = false;
    jumps += 1;
  }

  function select(record?: StoredRecord, replace = false) {
    clicked = record;
    router.setQuery({ record: record && positionOf(record) }, { replace });
  }

  function togglePause() {
    if (!tail) return;
    pausedByUser = !paused;
    scrollTop = 0;
    select(undefined);
  }

  function closeOnEscape(event: KeyboardEvent) {
    if (event.key === 'Escape' && !document.querySelector('dialog')) select(undefined);
  }
</script>

<svelte:window onkeydown={closeOnEscape} />

<div class="timeline" bind:clientWidth={width}>
  {#if volume.value && width}
    <Timeline
      volume={volume.value}
      {width}
      from={since ?? start}
      to={end}
      matches={filtered ? source.rows : undefined}
      onselect={(from, to) => jump(to === undefined ? { since: from } : { start: from, end: to })}
    />
  {:else}
    <Problem error={volume.error} />
  {/if}
</div>

<div class="tools actions">
  <FilterBar {filter} onchange={(text) => router.setQuery({ filter: text, record: undefined })} />
  <div class="seg" role="group" aria-label="Position">
    <button aria-pressed={Boolean(tail)} onclick={() => jump({})}>
      <i class={['dot', { off: !tail, w: tail && paused }]}></i>Live
    </button>
    <button aria-pressed={start === 0} onclick={() => jump({ start: 0 })}>Start</button>
    <button aria-pressed={!tail && start !== 0} onclick={() => (jumping = true)}>Offset or time</button>
  </div>
  {#if tail}<button class="btn small" onclick={togglePause}>
      <Icon name={paused ? 'play' : 'pause'} /><span class="pause">{paused ? 'Resume' : 'Pause'}</span>
    </button>{/if}
  <button
    class="btn small"
    disabled={source.rows.length === 0}
    onclick={() => (exported = tail ? source.rows.toReversed() : source.rows)}
  >
    Export
  </button>
</div>

<div class="stack">
  <Problem error={source.error ?? linked.error} />
  <div class={['panes', { open: openRecord }]}>
    <div class="sheet">
      <div class="status num mid">
        {#if source instanceof Tail}
          <TailStatus tail={source} {filter} {paused} stored={countOffsets(topic.partitions)} onjump={jump} />
        {:else}
          <HistoryStatus history={source} {filtered} />
        {/if}
      </div>
      {#if source.rows.length > 0}
        <RecordTable
          rows={source.rows}
          fresh={tail?.fresh ?? 0}
          {selected}
          {filterText}
          bind:scrollTop
          onselect={select}
          onspace={togglePause}
        />
      {:else}
        <div class="empty">
          {#if source.error}
            <State kind="empty" title="No records were read" />
          {:else if loading}
            <State kind="loading" title={filtered ? 'Searching' : 'Reading records'} />
          {:else if filtered}
            <State
              kind="empty"
              title="No record matches"
              text="Remove a term of the filter, or search another range."
            />
          {:else if !tail || since !== undefined}
            <State
              kind="empty"
              title="No records in this range"
              text="Select another range on the timeline."
            />
          {:else}
            <State kind="empty" title="No records in {name} yet" text="New records appear here at once.">
              <a class="btn go" href={href('produce', undefined, { topic: name })}>Produce a record</a>
            </State>
          {/if}
        </div>
      {/if}
    </div>
    {#if openRecord}<div class="record">
        <RecordView record={openRecord} topic={name} onclose={() => select(undefined)} />
      </div>{/if}
  </div>
</div>

{#if jumping}<JumpDialog {topic} onjump={jump} onclose={() => (jumping = false)} />{/if}
{#if exported}<ExportDialog topic={name} records={exported} onclose={() => (exported = undefined)} />{/if}

<style>
  .timeline {
    height: 102px;
    margin-top: 16px;
  }
  .tools {
    margin: 12px 0;
  }
  .pause {
    min-width: 44px;
  }
  .panes {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: 20px;
    align-items: start;
  }
  .status {
    position: relative;
    display: flex;
    align-items: center;
    gap: 12px;
    min-height: 36px;
    padding: 4px 4px 4px 10px;
    border-bottom: 1px solid var(--line);
    font-size: 12px;
  }
  .status > :global(p) {
    flex: 1;
  }
  .status > :global(.btn) {
    border-color: transparent;
    color: var(--water);
  }
  .empty {
    min-height: 400px;
    padding: 0 24px;
  }

  @media (width > 1180px) {
    .open {
      grid-template-columns: minmax(0, 1fr) 404px;
    }
  }

  @media (max-width: 1180px) {
    .record {
      position: fixed;
      right: 8px;
      bottom: 64px;
      z-index: 4;
      width: min(404px, 100vw - 16px);
      border-radius: 6px;
      box-shadow: var(--shadow);
    }
  }

  @media (max-width: 760px) {
    .pause {
      position: absolute;
      clip-path: inset(50%);
    }
  }
</style>
