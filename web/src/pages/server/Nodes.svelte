<!-- @component The nodes of a cluster, and the partitions with a replica that is not in sync. -->
<script lang="ts">
  import type { Schemas } from '../../api/client';
  import Figures from '../../components/Figures.svelte';
  import Replicas from '../../components/Replicas.svelte';
  import Scroller from '../../components/Scroller.svelte';
  import { formatCount } from '../../format';
  import { href } from '../../links';

  let { cluster }: { cluster: Schemas['Cluster'] } = $props();

  const ROWS_MAX = 20;
  const { partitions, out_of_sync } = $derived(cluster);
</script>

<section class="stack">
  <Figures
    figures={[
      ['Partitions', formatCount(partitions.total)],
      ['Under-replicated', formatCount(partitions.under_replicated)],
      ['Catching up', formatCount(partitions.catching_up)],
      ['Without a leader', formatCount(partitions.leaderless)],
    ]}
  />
  <Scroller label="Nodes">
    <table>
      <thead>
        <tr>
          <th>Node</th><th>State</th><th>Address</th><th class="opt">Metadata</th>
          <th class="num">Leaders</th><th class="num">Replicas</th>
        </tr>
      </thead>
      <tbody>
        {#each cluster.nodes as { id, alive, draining, address, rack, voter, leaders, replicas } (id)}
          <tr>
            <td><b>Node {id}</b></td>
            <td class={{ fail: !alive }}>
              <i class={['dot', { f: !alive, w: draining }]}></i>
              {alive ? (draining ? 'draining' : 'running') : 'down'}
            </td>
            <td>{address}{rack ? `, rack ${rack}` : ''}</td>
            <td class="opt">{id === cluster.controller ? 'controller' : voter ? 'voter' : 'copy'}</td>
            <td class="num">{formatCount(leaders)}</td>
            <td class="num">{formatCount(replicas)}</td>
          </tr>
        {/each}
      </tbody>
    </table>
  </Scroller>
  {#if out_of_sync.length > 0}
    <Scroller label="Partitions that are not in sync">
      <table>
        <thead><tr><th>Not in sync</th><th>Replicas on nodes</th></tr></thead>
        <tbody>
          {#each out_of_sync.slice(0, ROWS_MAX) as entry (`${entry.topic}/${entry.partition}`)}
            <tr>
              <td>
                <a href={href('topics', entry.topic, { tab: 'partitions' })}>
                  <b>{entry.topic}</b>, partition {entry.partition}
                </a>
              </td>
              <td><Replicas partition={entry} /></td>
            </tr>
          {/each}
        </tbody>
      </table>
    </Scroller>
    {#if out_of_sync.length > ROWS_MAX}<p class="dim">These are the first {ROWS_MAX}.</p>{/if}
  {/if}
</section>
