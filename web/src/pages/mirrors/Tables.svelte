<!-- @component The tables of a mirror, each with its state and the result of its last copy. -->
<script lang="ts">
  import PageButtons from '../../components/PageButtons.svelte';
  import Scroller from '../../components/Scroller.svelte';
  import Status from '../../components/Status.svelte';
  import { formatCount } from '../../format';
  import { href } from '../../links';
  import { selectAll } from '../sql/text';
  import { TABLE_STATES, type Table } from './mirror';

  let { tables }: { tables: Table[] } = $props();

  const PAGE_SIZE = 15;

  let page = $state(0);
  const sorted = $derived(
    tables.toSorted((a, b) => Number(b.state === 'failed') - Number(a.state === 'failed')),
  );
</script>

<Scroller label="Tables">
  <table>
    <thead>
      <tr>
        <th>Table</th><th class="opt">In the database</th><th>State</th><th class="num">Copied rows</th>
        <th class="num opt">Differences</th><th class="opt"><span class="hide">Actions</span></th>
      </tr>
    </thead>
    <tbody>
      {#each sorted.slice(page * PAGE_SIZE, (page + 1) * PAGE_SIZE) as table (`${table.name} ${table.source}`)}
        {const isReady = $derived(table.state === 'ready')}
        <tr>
          <td>
            {#if isReady}<a href={href('topics', table.name)}><b>{table.name}</b></a>{:else}<b>
                {table.name}
              </b>{/if}
          </td>
          <td class="mono mid opt">{table.source}</td>
          <td class="state">
            <Status {...TABLE_STATES[table.state]} />
            {#if table.reason}<p class="mid">{table.reason}</p>{/if}
          </td>
          <td class="num">{table.copied_rows === null ? '–' : formatCount(table.copied_rows)}</td>
          <td class="num opt">{table.differences === null ? '–' : formatCount(table.differences)}</td>
          <td class="buttons opt">
            {#if isReady}
              <a
                class="link"
                href={href('sql', undefined, { sql: selectAll(table.name) })}
                aria-label="Query {table.name}"
              >
                Query
              </a>
            {/if}
          </td>
        </tr>
      {/each}
    </tbody>
  </table>
</Scroller>
<PageButtons bind:page size={PAGE_SIZE} total={tables.length} what="tables" />

<style>
  .state p {
    max-width: 420px;
    padding: 0 0 6px 16px;
    white-space: normal;
    overflow-wrap: anywhere;
  }
  .state:has(p) {
    padding-top: 6px;
  }
</style>
