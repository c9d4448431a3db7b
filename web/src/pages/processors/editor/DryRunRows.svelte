<!-- @component The rows of a dry run, or those that differ from the rows of the active document or of today's rules. -->
<script lang="ts">
  import type { Schemas } from '../../../api/client';
  import LogLines from '../../../components/LogLines.svelte';
  import PageButtons from '../../../components/PageButtons.svelte';
  import PayloadText from '../../../components/PayloadText.svelte';
  import Scroller from '../../../components/Scroller.svelte';
  import { formatCount, formatDateTime, plural } from '../../../format';
  import { keyOf, positionOf, valueOf } from '../../../records/payload';
  import Warnings from '../../../components/Warnings.svelte';
  import KeyTable from '../KeyTable.svelte';
  import { causesOf } from '../stages';

  interface Props {
    run: Schemas['ProcessorDryRun'];
    triesRules?: boolean;
    /** Whether the component scrolls into view when it appears. */
    scrolls?: boolean;
  }
  let { run, triesRules = false, scrolls = true }: Props = $props();

  const PAGE_SIZE = 10;
  let page = $state(0);
  let keyPage = $state(0);
  const rows: Schemas['RowDifference'][] = $derived(run.differences ?? run.rows.map((row) => ({ row })));
</script>

<section
  aria-label="Dry run"
  {@attach scrolls && ((section) => section.scrollIntoView({ block: 'nearest' }))}
>
  <div role="status">
    <h2>
      {plural(rows.length, 'row')} would {run.differences ? 'differ' : 'be written'} for {plural(
        run.records_in,
        'recent record',
      )}
    </h2>
    <div class="facts">
      <span><b>{formatCount(run.dropped_late)}</b> late</span>
      <span><b>{formatCount(run.skipped)}</b> skipped</span>
      <span><b>{formatCount(run.failed.length)}</b> failed</span>
      {#if run.truncated}<span class="wait">The dry run ended early, at a limit.</span>{/if}
    </div>
  </div>
  <Warnings causes={causesOf(run)} />
  {#each run.failed.slice(0, 3) as failure, index (index)}<p class="fail">
      {typeof failure.timer === 'number'
        ? `Timer at ${formatDateTime(failure.timer)}`
        : `Record ${positionOf(failure)} of ${failure.topic}`}: {failure.reason}
    </p>{/each}
  {#if rows.length > 0}
    <Scroller label="Rows">
      <table>
        <thead>
          <tr>
            {#if run.differences}<th>{triesRules ? "Today's rules" : 'Active definition'}</th>{/if}
            <th>{triesRules ? 'Changed rules' : 'This definition'}</th>
          </tr>
        </thead>
        <tbody>
          {#each rows.slice(page * PAGE_SIZE, (page + 1) * PAGE_SIZE) as { row, compared }, index (index)}
            <tr>
              {#if run.differences}{@render cell(compared)}{/if}{@render cell(row)}
            </tr>
          {/each}
        </tbody>
      </table>
    </Scroller>
    <PageButtons bind:page size={PAGE_SIZE} total={rows.length} what="rows" />
  {/if}
  {#if run.state?.length}
    <h3>{plural(run.state.length, 'key')} would remain</h3>
    <KeyTable entries={run.state.slice(keyPage * PAGE_SIZE, (keyPage + 1) * PAGE_SIZE)} />
    <PageButtons bind:page={keyPage} size={PAGE_SIZE} total={run.state.length} what="keys" />
  {/if}
  {#if run.logs?.length}
    <h3>Log</h3>
    <LogLines lines={run.logs} />
  {/if}
</section>

{#snippet cell(row?: Schemas['RowDifference']['row'])}
  <td>
    {#if row}<p class="dim clip">
        to <b class="mid">{row.topic}</b>, key <PayloadText
          payload={keyOf(row)}
        />{#if row.value_schema_id !== undefined}, stored with schema {row.value_schema_id}{/if}
      </p>
      <PayloadText payload={valueOf(row)} limit={600} />{:else}<span class="dim">No row</span>{/if}
  </td>
{/snippet}

<style>
  section {
    margin-top: 16px;
    scroll-margin: 64px;
  }
  h2 {
    font-size: 17px;
    line-height: 24px;
  }
  h3 {
    margin: 20px 0 8px;
  }
  .facts {
    margin: 4px 0 12px;
  }
  table {
    table-layout: fixed;
  }
  td {
    padding-block: 4px;
    white-space: normal;
    overflow-wrap: anywhere;
  }
</style>
