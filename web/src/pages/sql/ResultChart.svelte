<!-- @component A result as a chart, if its columns allow one. The address has the user's choice. -->
<script lang="ts">
  import { onDestroy, untrack } from 'svelte';
  import { choose } from '../../client/chart/choice';
  import { buildFigure } from '../../client/chart/figure';
  import { ChartView, DRAW_INTERVAL_MS } from '../../client/chart/view';
  import type { Query } from '../../links';
  import { router } from '../../state/router.svelte';
  import { chartData } from './charts';
  import EmbedDialog from './EmbedDialog.svelte';
  import type { Result } from './result';

  interface Props {
    result: Result;
    /** The query, without the statements before it. */
    sql: string;
    from?: string;
    empty: string;
  }
  let { result, sql, from, empty }: Props = $props();

  const NAMES = { lines: 'Lines', bars: 'Bars', number: 'Number', rows: 'Rows only' };

  /** The result that the chart shows. It follows `result` at the pace of the draws. */
  let drawn = $state.raw(untrack(() => result));
  let mayDraw = $state(true);
  let timer: number | undefined;
  let embedding = $state(false);

  const wishedKind = $derived(router.query('chart'));
  const wishedValue = $derived(router.query('value'));
  const data = $derived(chartData(drawn, sql));
  const choice = $derived(choose(data, { kind: wishedKind, value: wishedValue }));
  const kind = $derived(wishedKind === 'rows' ? undefined : choice.kind);
  const value = $derived(choice.values.length === 1 ? choice.values[0]?.name : undefined);

  $effect(() => {
    if (!mayDraw || drawn === result) return;
    drawn = result;
    mayDraw = false;
    timer = window.setTimeout(() => (mayDraw = true), DRAW_INTERVAL_MS);
  });

  onDestroy(() => clearTimeout(timer));

  function wish(changes: Query) {
    router.setQuery(changes, { replace: true });
  }

  function mountChart(host: HTMLElement) {
    const view = new ChartView(host);
    $effect(() => view.show(buildFigure(data, choice), data.rows.length > 0 ? 'No numbers to draw' : empty));
  }
</script>

{#if choice.kinds.length > 0}
  <div class="stack">
    <div class="actions">
      <div class="seg" role="group" aria-label="Chart">
        {#each [...choice.kinds, 'rows' as const] as chart (chart)}
          <button aria-pressed={chart === (kind ?? 'rows')} onclick={() => wish({ chart })}>
            {NAMES[chart]}
          </button>
        {/each}
      </div>
      {#if kind && choice.numbers.length > 1}
        <label class="check">
          Value
          <select value={value ?? ''} onchange={(event) => wish({ value: event.currentTarget.value })}>
            {#if kind === 'lines' && choice.labels.length === 0}<option value="">all</option>{/if}
            {#each choice.numbers as { name } (name)}<option value={name}>{name}</option>{/each}
          </select>
        </label>
      {/if}
      {#if kind}<button class="btn small" onclick={() => (embedding = true)}>Show on your page</button>{/if}
    </div>
    {#if kind}<div {@attach mountChart}></div>{/if}
  </div>
{/if}

{#if embedding}
  <EmbedDialog
    chart={{ sql, from, kind, value: choice.numbers.length > 1 ? value : undefined }}
    runsOnce={!result.push}
    onclose={() => (embedding = false)}
  />
{/if}

<style>
  .stack {
    gap: 8px;
  }
  label {
    min-height: 0;
    margin-left: 8px;
  }
  select {
    max-width: 200px;
    min-height: var(--control-small);
  }
  .btn {
    margin-left: auto;
  }
</style>
