<!-- @component What a run has returned so far: its state, statements, warnings, and rows or plan. -->
<script lang="ts">
  import Notice from '../../components/Notice.svelte';
  import Problem from '../../components/Problem.svelte';
  import Status from '../../components/Status.svelte';
  import Time from '../../components/Time.svelte';
  import Warnings from '../../components/Warnings.svelte';
  import { formatCount, formatSpan, plural } from '../../format';
  import ChangeDialog from './ChangeDialog.svelte';
  import DoneList from './DoneList.svelte';
  import PlanList from './PlanList.svelte';
  import { isNewestFirst, type Result } from './result';
  import ResultChart from './ResultChart.svelte';
  import ResultTable from './ResultTable.svelte';
  import type { Run } from './run.svelte';
  import { isQuery, lastStatement } from './text';

  let { run, isPlan }: { run: Run; isPlan: boolean } = $props();

  /**
   * The largest lag for which a push query that has caught up shows no progress bar. Such a query is often a
   * few records behind, and the bar would flicker.
   */
  const LIVE_LAG_MAX = 1000;

  const { result, error, state } = $derived(run);
  const statement = $derived(lastStatement(run.request.sql));
  const empty = $derived(state === 'running' && !result?.asOf ? 'No rows yet' : 'No rows');
  const status = $derived.by(() => {
    if (error) return { kind: 'failed', text: 'Failed' } as const;
    if (state === 'cancelled') return { kind: 'idle', text: 'Cancelled' } as const;
    if (state !== 'running') return { kind: 'idle', text: state === 'ended' ? 'Done' : 'Stopped' } as const;
    if (result?.ageMs) return { kind: 'waiting', text: `${formatSpan(result.ageMs)} behind` } as const;
    return result?.hasCaughtUp
      ? ({ kind: 'running', text: 'Live' } as const)
      : ({ kind: 'waiting', text: 'Running' } as const);
  });

  function describeCut(result: Result): string {
    const rows = plural(result.rows.length, 'row');
    if (isNewestFirst(result)) return `This page keeps the newest ${rows}.`;
    const kept = result.push ? `follows only ${rows} of the table` : `stopped the query after ${rows}`;
    return `This page ${kept}. Narrow the query, or copy it as curl to get all rows.`;
  }
</script>

<div class="facts">
  <b role="status"><Status {...status} /></b>
  {#if result?.kind && !isPlan}
    <span>{plural(result.rows.length, 'row')}{isNewestFirst(result) ? ', newest first' : ''}</span>
    {#if result.asOf}<span>last change <Time ms={result.asOf} /></span>{/if}
    {#if result.read > 0}<span>{plural(result.read, 'record')} read</span>{/if}
    {#if result.skipped > 0}<span class="wait">{formatCount(result.skipped)} skipped</span>{/if}
    {#if state === 'running' && result.lag > (result.hasCaughtUp ? LIVE_LAG_MAX : 0)}
      <span class="actions">
        <progress aria-label="Records read" value={result.read} max={result.read + result.lag}></progress>
        {formatCount(result.lag)} to go
      </span>
    {/if}
  {:else if error?.problem?.line && !isPlan}
    <span>line {error.problem.line}, column {error.problem.column}</span>
  {/if}
  {#if error?.problem?.effect === 'partial'}<span class="wait">The statements before it have run.</span>{/if}
  {#if state === 'stopped' && !result}<span class="wait">Statements may have run.</span>{/if}
  {#if state === 'cancelled'}
    <span class="wait">The statement with the warning and all later ones have not run.</span>
  {/if}
</div>
{#if run.question}<ChangeDialog question={run.question} />{/if}
<Problem {error} />
{#if result}
  <DoneList lines={result.done} />
  <Warnings causes={result.warnings} />
  {#if result.isCut}<Notice title="Many rows">{describeCut(result)}</Notice>{/if}
  {#if isPlan}
    <PlanList rows={result.rows} />
  {:else if result.kind}
    {#if isQuery(statement)}
      <ResultChart {result} sql={statement.text} from={run.request.from ?? undefined} {empty} />
    {/if}
    <ResultTable {result} {empty} />
  {/if}
{/if}

<style>
  .facts {
    margin-bottom: -4px;
  }
</style>
