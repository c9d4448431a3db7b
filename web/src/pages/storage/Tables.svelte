<!-- @component The Iceberg tables of topics, and the code that reads the selected one. -->
<script lang="ts">
  import type { Topic } from '../../api/topics';
  import CopyButton from '../../components/CopyButton.svelte';
  import PageButtons from '../../components/PageButtons.svelte';
  import Scroller from '../../components/Scroller.svelte';
  import State from '../../components/State.svelte';
  import Status from '../../components/Status.svelte';
  import { formatCount, plural } from '../../format';
  import { router } from '../../state/router.svelte';
  import EngineCode from './EngineCode.svelte';

  /** `example` is the topic in the command that makes a table. */
  let { topics, example }: { topics: Topic[]; example: string } = $props();

  const PAGE_SIZE = 10;
  let page = $state(0);

  const command = $derived(`levada table enable ${example} --infer`);
  const rows = $derived(
    topics
      .flatMap((topic) => (topic.table ? { topic, ...topic.table } : []))
      .sort((a, b) => Number(Boolean(b.error)) - Number(Boolean(a.error))),
  );
  const selected = $derived(rows.find(({ topic }) => topic.name === router.query('table')) ?? rows[0]);
</script>

<section>
  <div class="head">
    <h2>Iceberg tables</h2>
    <span class="dim">A table has each record of its topic exactly once.</span>
  </div>
  {#if selected}
    <Scroller label="Iceberg tables">
      <table>
        <thead>
          <tr>
            <th>Table</th><th class="num">Rows</th><th class="num">Bad rows</th><th class="num">Lag</th>
            <th class="state">State</th>
          </tr>
        </thead>
        <tbody>
          {#each rows.slice(page * PAGE_SIZE, (page + 1) * PAGE_SIZE) as row (row.topic.name)}
            {const { name } = $derived(row.topic)}
            <tr aria-selected={rows.length > 1 ? row === selected : undefined}>
              <td><a href={router.withQuery({ table: name })}><b>{name}</b></a></td>
              <td class="num">{formatCount(row.rows)}</td>
              <td class={['num', row.bad_rows ? 'wait' : 'dim']}>{formatCount(row.bad_rows)}</td>
              <td class={['num', { dim: !row.lag }]}>{formatCount(row.lag)}</td>
              <td class={['prose', { fail: row.error }]}>
                {#if row.error}<Status kind="failed" text={row.error} />
                {:else if row.skipped}<Status kind="waiting" text="lacks {plural(row.skipped, 'offset')}" />
                {:else}<Status
                    kind="running"
                    text={row.lag ? 'waits for its next commit' : 'up to date'}
                  />{/if}
              </td>
            </tr>
          {/each}
        </tbody>
      </table>
    </Scroller>
    <PageButtons bind:page size={PAGE_SIZE} total={rows.length} what="tables" />
    <div class="stack selected">
      {#if selected.bad_rows}
        <p class="mid">
          In {plural(selected.bad_rows, 'row')} of {selected.topic.name}, the value cannot be decoded or is
          not a JSON object, or a field does not fit its column. <code>record_error</code> says why, and
          <code>record_value</code> has the value.
        </p>
      {/if}
      {#if selected.skipped}
        <p class="wait">
          The table lacks {plural(selected.skipped, 'offset')} of {selected.topic.name}: removed or damaged
          before the table had them, or given up by a restore.
        </p>
      {/if}
      {#if selected.warning}<p class="wait">{selected.warning}</p>{/if}
      <EngineCode topic={selected.topic} />
    </div>
  {:else}
    <State
      kind="empty"
      title="No table yet"
      text="Spark, DuckDB and pyiceberg can read a topic as a table. This command finds the columns in its records:"
    >
      <code>{command}</code><CopyButton text={command} />
    </State>
  {/if}
</section>

<style>
  .state {
    width: 40%;
  }
  .selected {
    gap: 8px;
    margin-top: 12px;
  }
</style>
