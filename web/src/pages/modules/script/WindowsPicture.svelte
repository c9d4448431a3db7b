<!-- @component The windows of each group in a dry run, and the value and the late records of the selected one. -->
<script lang="ts">
  import type { Schemas } from '../../../api/client';
  import Figures from '../../../components/Figures.svelte';
  import PageButtons from '../../../components/PageButtons.svelte';
  import PayloadText from '../../../components/PayloadText.svelte';
  import ValueView from '../../../components/ValueView.svelte';
  import { formatCount, plural } from '../../../format';
  import { recordHref } from '../../../links';
  import { positionOf } from '../../../records/payload';
  import KeyValues from '../../processors/windows/KeyValues.svelte';
  import WindowChart from '../../processors/windows/WindowChart.svelte';
  import type { KeyRow, WindowValue } from '../../processors/windows/rows';
  import { formatSpan, timingOf } from '../../processors/windows/time';

  interface Props {
    run: Schemas['ProcessorDryRun'];
    rows: KeyRow<Schemas['DryRunLateRecord']>[];
    window?: Schemas['ProcessorWindow'];
  }
  let { run, rows, window }: Props = $props();

  const KEYS_PER_PAGE = 8;
  const LATE_MAX = 12;

  let page = $state(0);
  let prefix = $state('');
  let choice = $state.raw<WindowValue>();

  const timing = $derived(window && timingOf(window));
  const streamTime = $derived(run.stream_time ?? -Infinity);
  const found = $derived(rows.filter(({ key }) => key.startsWith(prefix)));
  const shown = $derived(
    found.slice(page * KEYS_PER_PAGE, (page + 1) * KEYS_PER_PAGE).map((row) => ({
      ...row,
      windows: row.windows.map((value) => ({
        ...value,
        open: !timing || timing.waitsRealTime || value.end > streamTime - timing.closeAfter,
      })),
    })),
  );
  const row = $derived(shown.find(({ key }) => key === choice?.key) ?? shown[0]);
  const selected = $derived(row?.windows.find(({ start }) => start === choice?.start) ?? row?.windows.at(-1));
  const late = $derived(
    (selected &&
      row?.late.filter(
        ({ time }) => time >= selected.start && time < selected.end + Number(timing?.containsEnd),
      )) ??
      [],
  );

  function onselect(value: WindowValue) {
    choice = value;
  }
</script>

{#snippet search()}
  <input type="search" aria-label="Start of the key" placeholder="Start of the key" bind:value={prefix} />
{/snippet}

<Figures
  figures={[
    ['Records', formatCount(run.records_in)],
    ['Late', formatCount(run.late?.length ?? 0), run.late ? 'need a longer grace period' : ''],
    ['Skipped', formatCount(run.skipped), run.skipped > 0 ? 'lack a valid group or time' : ''],
  ]}
/>

{#if rows.length > 0}
  <div>
    {#if timing}
      <WindowChart
        rows={shown}
        {timing}
        {streamTime}
        {selected}
        hasLate
        details="its late records"
        {onselect}
        {search}
      />
    {:else}
      {@render search()}
      <KeyValues values={shown.flatMap(({ windows }) => windows)} {selected} {onselect} />
    {/if}
    <PageButtons bind:page size={KEYS_PER_PAGE} total={found.length} what="groups" />
  </div>
{/if}

{#if selected}
  <div class="sheet stack" role="group" aria-label="Selected value">
    <p>
      <b><PayloadText payload={selected.key} /></b>
      {#if timing}<span class="dim">{formatSpan(selected)}, {selected.open ? 'open' : 'closed'}</span>{/if}
    </p>
    <ValueView payload={selected.value ?? null} />
    {#if late.length > 0}
      <p class="actions">
        <span class="wait">Without {plural(late.length, 'late record')}:</span>
        {#each late.slice(0, LATE_MAX) as record (record)}
          <a class="link num" href={recordHref(record.topic, record.partition, record.offset)}>
            {positionOf(record)}
          </a>
        {/each}
        {#if late.length > LATE_MAX}…{/if}
      </p>
    {/if}
  </div>
{/if}

<style>
  b {
    margin-right: 4px;
  }
  .sheet {
    gap: 4px;
    padding: 12px 16px;
    overflow-wrap: anywhere;
  }
</style>
