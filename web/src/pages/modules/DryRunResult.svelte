<!-- @component The result of a dry run: the grid, the outputs for the selected cell side by side, and the cost. -->
<script lang="ts">
  import type { Schemas } from '../../api/client';
  import Figures from '../../components/Figures.svelte';
  import LogLines from '../../components/LogLines.svelte';
  import PayloadText from '../../components/PayloadText.svelte';
  import RecordAt from '../../components/RecordAt.svelte';
  import ValueView from '../../components/ValueView.svelte';
  import { formatBytes, formatCount, formatDuration, plural } from '../../format';
  import { recordHref } from '../../links';
  import { headersOf, keyOf } from '../../records/payload';
  import { router } from '../../state/router.svelte';
  import RecordGrid from './RecordGrid.svelte';
  import { changedFields, type Cell, type Outcome } from './comparison';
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
  {#if cell.place && !cell.compared?.outputs.length && !['passed', 'added'].includes(cell.kind)}
    <h2>Input</h2>
    <RecordAt {topic} {...cell.place} />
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
    ['Time of the dry run', formatDuration(report.elapsed_us / 1000), plural(report.failed.length, 'fault')],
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
      <ValueView payload={value} marked={changedFields(value, other?.outputs[index]?.value)} />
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
