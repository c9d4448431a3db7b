<!-- @component The result of a dry run: the grid, the outputs for the selected cell side by side, and the cost. -->
<script lang="ts">
  import type { Schemas } from '../../api/client';
  import { readRecord } from '../../api/topics';
  import Figures from '../../components/Figures.svelte';
  import Loaded from '../../components/Loaded.svelte';
  import LogLines from '../../components/LogLines.svelte';
  import PayloadText from '../../components/PayloadText.svelte';
  import RecordView from '../../components/RecordView.svelte';
  import ValueView from '../../components/ValueView.svelte';
  import { formatBytes, formatCount, formatDuration, formatSome, plural } from '../../format';
  import { recordHref } from '../../links';
  import { headersOf, keyOf, valueOf } from '../../records/payload';
  import { Resource } from '../../state/resource.svelte';
  import { router } from '../../state/router.svelte';
  import RecordGrid from './RecordGrid.svelte';
  import { changedFields, removedFields, type Cell, type Outcome } from './comparison';
  import { INPUT_NOUNS } from './worlds';

  let {
    report,
    cells,
    active,
    topic,
  }: { report: Schemas['ModuleDryRun']; cells: Cell[]; active?: number; topic: string } = $props();

  const firstNotable = $derived(
    [
      cells.findIndex(({ tried }) => report.fault && tried.error === report.fault),
      cells.findIndex(({ differs }) => differs),
      cells.findIndex(({ kind }) => kind !== 'dropped'),
    ].find((index) => index >= 0),
  );
  const selected = $derived(Math.min(cells.length - 1, Number(router.query('cell') ?? firstNotable) || 0));
  const cell = $derived(cells[selected]);
  /**
   * Whether to show the input. It is hidden if an output already shows it, or if two versions have outputs to
   * compare.
   */
  const showsInput = $derived(
    cell && !cell.compared?.outputs.length && !['passed', 'added'].includes(cell.kind),
  );
  // These are separate values, so that another dry run of the same record does not read it again.
  const source = $derived(topic);
  const partition = $derived(showsInput ? cell?.place?.partition : undefined);
  const offset = $derived(cell?.place?.offset);
  const input = new Resource(async () =>
    partition === undefined || offset === undefined ? undefined : readRecord(source, { partition, offset }),
  );
  /** The value of the input record. Absent while the loaded record is still that of another cell. */
  const inputValue = $derived(
    input.value && input.value.partition === partition && input.value.offset === offset
      ? valueOf(input.value)
      : undefined,
  );

  function describeChange(field: 'instructions' | 'memory_peak_bytes'): string {
    const before = report.compared?.[field];
    if (!before) return '';
    const percent = Math.round((100 * (report[field] - before)) / before);
    return percent === 0
      ? 'no change'
      : `${formatCount(Math.abs(percent))} % ${percent > 0 ? 'more' : 'less'}`;
  }
</script>

<RecordGrid
  {cells}
  {selected}
  noun={INPUT_NOUNS[report.world]}
  comparing={Boolean(report.compared)}
  onselect={(cell, replace) => router.setQuery({ cell }, { replace })}
/>

{#if cell}
  <div>
    <div class="head">
      <h2 class="num">{cell.label}</h2>
      {#if cell.place}<a class="link" href={recordHref(topic, cell.place.partition, cell.place.offset)}>
          Open in {topic}
        </a>{/if}
    </div>
    <div class="sheet sides">
      {#if report.compared && cell.compared}{@render side(
          report.compared.version,
          cell.compared,
          cell.tried,
        )}{/if}
      {@render side(report.version, cell.tried, cell.compared)}
    </div>
  </div>
  {#if cell.place && showsInput}
    <h2>Input</h2>
    <Loaded resource={input} what="the record">
      {#if input.value}<RecordView record={input.value} {topic} />{/if}
    </Loaded>
  {/if}
{/if}

<Figures
  figures={[
    [
      `Instructions per ${report.world === 'assignor' ? 'member' : 'record'}`,
      formatCount(report.instructions / report.inputs),
      describeChange('instructions'),
    ],
    ['Peak memory', formatBytes(report.memory_peak_bytes), describeChange('memory_peak_bytes')],
    ['Duration', formatDuration(report.elapsed_us / 1000), plural(report.failed.length, 'failure')],
  ]}
/>
{#if report.logs.length > 0}<LogLines lines={report.logs} />{/if}

{#snippet side(version: number, outcome: Outcome, other?: Outcome)}
  <div class="stack" role="group" aria-label="Output of {version ? `version ${version}` : 'the script'}">
    <p>
      <b>{version ? `Version ${version}` : 'The script'}</b>
      <span class="dim">{version === active ? 'active' : 'dry run'}</span>
    </p>
    {#each outcome.outputs as { value, record, to }, index (index)}
      {const before = $derived(other?.outputs[index]?.value ?? (record && inputValue))}
      {const removed = $derived(before && !other ? removedFields(before, value) : [])}
      {#if record}
        <p class="facts">
          {#if to}<span><span class="dim">output:</span> {to}</span>{/if}
          <span><span class="dim">record key:</span> <PayloadText payload={keyOf(record)} /></span>
          {#each headersOf(record) as [name, payload], position (position)}<span>
              <span class="dim">header {name}:</span>
              <PayloadText {payload} />
            </span>{/each}
        </p>
      {/if}
      <ValueView payload={value} marked={changedFields(value, before)} />
      {#if removed.length > 0}<p class="dim">Removed: {formatSome(removed)}</p>{/if}
    {:else}
      <p class={outcome.error ? 'fail' : 'dim'}>{outcome.error ?? 'No output.'}</p>
    {/each}
  </div>
{/snippet}

<style>
  .head {
    margin-top: 8px;
  }
  .sides {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(260px, 1fr));
    gap: 1px;
    margin-bottom: 12px;
    overflow: hidden;
    background: var(--line);
  }
  .stack {
    gap: 4px;
    padding: 12px 16px;
    background: var(--sheet);
  }
  .facts {
    margin: 0;
    font-size: 12px;
  }
</style>
