<!--
@component Where the bytes of topics or partitions are. Each row has two bars over its records, from the oldest to the newest:
those on disk, and those in the store.
-->
<script lang="ts" module>
  export interface UsageRow {
    name: string;
    href: string;
    usage: Usage;
    hasTier: boolean;
    note: string;
  }
</script>

<script lang="ts">
  import { totalBytes, type Usage } from '../../api/store';
  import PageButtons from '../../components/PageButtons.svelte';
  import Scroller from '../../components/Scroller.svelte';
  import { formatBytes } from '../../format';

  let { noun, noteTitle, rows }: { noun: string; noteTitle: string; rows: UsageRow[] } = $props();

  const PAGE_SIZE = 10;
  let page = $state(0);
</script>

<Scroller label="Bytes of each {noun.toLowerCase()}">
  <table>
    <thead>
      <tr>
        <th>{noun}</th>
        <th class="bars">
          <span class="opt ends"><span>Oldest records</span> <span>newest</span></span>
          <span class="narrow">Records</span>
        </th>
        <th class="num"><i class="local"></i>On disk</th>
        <th class="num"><i class="stored"></i>In object storage</th>
        <th class="num opt"><i class="pending"></i>Not uploaded</th>
        <th class="opt">{noteTitle}</th>
      </tr>
    </thead>
    <tbody>
      {#each rows.slice(page * PAGE_SIZE, (page + 1) * PAGE_SIZE) as { name, href, usage, hasTier, note } (name)}
        {const percent = $derived(100 / (totalBytes(usage) || 1))}
        <tr>
          <td class="name clip"><a {href}><b>{name}</b></a></td>
          <td class="bars">
            <div class="lanes" aria-hidden="true">
              <div class="disk"><i class="local" style:width="{usage.local_bytes * percent}%"></i></div>
              <div>
                <i class="stored" style:width="{usage.store_bytes * percent}%"></i>
                <i class="pending" style:width="{usage.pending_bytes * percent}%"></i>
              </div>
            </div>
          </td>
          <td class="num">{formatBytes(usage.local_bytes)}</td>
          <td class={['num', { dim: !hasTier }]}>
            {hasTier ? formatBytes(usage.store_bytes) : 'not tiered'}
          </td>
          <td class={['num opt', usage.pending_bytes ? 'wait' : 'dim']}>
            {hasTier ? formatBytes(usage.pending_bytes) : '–'}
          </td>
          <td class="mid opt">{note}</td>
        </tr>
      {/each}
    </tbody>
  </table>
</Scroller>
<PageButtons bind:page size={PAGE_SIZE} total={rows.length} what="{noun.toLowerCase()}s" />

<style>
  .name {
    width: 20%;
    min-width: 96px;
    max-width: 0;
  }
  .bars {
    width: 32%;
  }
  .lanes {
    display: grid;
    gap: 2px;
  }
  .lanes div {
    display: flex;
    height: 8px;
    background: var(--sunk);
  }
  .disk {
    justify-content: flex-end;
  }
  th i {
    display: inline-block;
    width: 8px;
    height: 8px;
    margin-right: 6px;
  }
  .local {
    background: var(--water);
  }
  .stored {
    background: var(--bank);
  }
  .pending {
    background: var(--wait-mark);
  }

  @media (min-width: 761px) {
    .ends {
      display: flex;
      justify-content: space-between;
      gap: 8px;
    }
  }
</style>
