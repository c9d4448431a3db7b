<!-- @component The cluster itself: its nodes, its load, and all metrics of the responding node. -->
<script lang="ts">
  import { api, unwrap } from '../../api/client';
  import { findBrokenLinks, findClocks, findDisks, readCluster } from '../../api/cluster';
  import Loaded from '../../components/Loaded.svelte';
  import PageTitle from '../../components/PageTitle.svelte';
  import Plot from '../../components/Plot.svelte';
  import Scroller from '../../components/Scroller.svelte';
  import { formatBytes, formatCount, plural } from '../../format';
  import { Resource } from '../../state/resource.svelte';
  import { router } from '../../state/router.svelte';
  import { samples } from '../../state/samples.svelte';
  import { formatMetric, isFault, labelOf, parseMetrics, type Metric } from './metrics';
  import Nodes from './Nodes.svelte';
  import NodeTable from './NodeTable.svelte';
  import { describeUpgrade } from './upgrade';

  const cluster = new Resource(readCluster, 2000);
  const metrics = new Resource(
    async () => parseMetrics(await unwrap(api.GET('/metrics', { parseAs: 'text' }))),
    5000,
  );
  let search = $state('');

  const hasPeers = $derived((cluster.value?.nodes.length ?? 0) > 1);
  const upgrade = $derived(cluster.value && describeUpgrade(cluster.value));
  const [problem] = $derived(
    cluster.value
      ? [
          ...findDisks(cluster.value, 'critical'),
          ...findBrokenLinks(cluster.value),
          ...findDisks(cluster.value, 'low'),
          ...findClocks(cluster.value),
        ]
      : [],
  );
</script>

<PageTitle
  title={problem?.title ??
    (cluster.value
      ? `Levada ${cluster.value.version} runs on ${plural(cluster.value.nodes.length, 'node')}`
      : 'Server')}
>
  {#if problem}<p>{problem.reason}</p>{/if}
  {#if cluster.value}
    <div class="facts">
      <span>this is node <b>{cluster.value.node}</b></span>
      {#if cluster.value.commit}<span>commit <code>{cluster.value.commit}</code></span>{/if}
      <span>feature level <b>{cluster.value.feature_level}</b></span>
      <span>cluster <code>{cluster.value.cluster_id}</code></span>
    </div>
    {#if upgrade}<p>{upgrade}</p>{/if}
    {#if cluster.value.warning}<p class="fail">{cluster.value.warning}</p>{/if}
  {/if}
  {#each metrics.value?.filter(isFault) ?? [] as fault (fault.name)}<p class="fail">
      {fault.help}: {formatCount(fault.value)}
    </p>{/each}
  {#snippet actions()}
    <a class="btn" href="/docs">API reference</a>
    <a class="btn" href="/openapi.json">OpenAPI</a>
    <a class="btn" href="/metrics">Prometheus</a>
    {#if hasPeers && !cluster.value?.rebalancing}<a class="btn go" href={router.withQuery({ rebalance: 1 })}>
        Plan a rebalance
      </a>{/if}
  {/snippet}
</PageTitle>

{#if cluster.value && hasPeers}
  <Nodes cluster={cluster.value} onchange={() => cluster.refresh()} />
{:else if cluster.value}
  <section><NodeTable cluster={cluster.value} onchange={() => cluster.refresh()} /></section>
{/if}

<section class="plots">
  <Plot
    title="Written"
    values={samples.rates(({ broker }) => broker.bytes_in)}
    format={formatBytes}
    unit="/s"
  />
  <Plot
    title="Read"
    values={samples.rates(({ broker }) => broker.bytes_out)}
    format={formatBytes}
    unit="/s"
  />
  <Plot title="Connections" values={samples.series(({ broker }) => broker.connections)} />
  <Plot
    title="Module memory"
    values={samples.series(({ broker }) => broker.module_memory_bytes)}
    format={formatBytes}
  />
</section>

<section>
  <div class="head">
    <h2>Metrics{hasPeers ? ` of node ${cluster.value?.node}` : ''}</h2>
    <input
      class="end"
      type="search"
      aria-label="Search metrics"
      placeholder="Search metrics"
      bind:value={search}
    />
  </div>
  <Loaded resource={metrics} what="the metrics">
    {#snippet children(all)}
      {const found = $derived(
        all.filter(({ name, help }) =>
          `${labelOf(name)} ${name} ${help}`.toLowerCase().includes(search.toLowerCase()),
        ),
      )}
      <div class="tables">
        {@render table(
          'Now',
          found.filter(({ name }) => !name.endsWith('_total')),
        )}
        {@render table(
          'Since startup',
          found.filter(({ name }) => name.endsWith('_total')),
        )}
      </div>
    {/snippet}
  </Loaded>
</section>

{#snippet table(label: string, rows: Metric[])}
  <Scroller {label}>
    <table>
      <thead><tr><th>{label}</th><th class="num">Value</th></tr></thead>
      <tbody>
        {#each rows as metric (metric.name)}
          <tr class={{ fail: isFault(metric) }}>
            <td class="help" title="{metric.name}: {metric.help}">
              {labelOf(metric.name)}
              {#if search}<p class="dim"><code>{metric.name}</code>: {metric.help}</p>{/if}
            </td>
            <td class={['num', { dim: metric.value === 0 }]}>
              {formatMetric(metric)}
            </td>
          </tr>
        {:else}
          <tr><td class="dim" colspan="2">No metric matches.</td></tr>
        {/each}
      </tbody>
    </table>
  </Scroller>
{/snippet}

<style>
  .plots,
  .tables {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(220px, 1fr));
    gap: 24px 32px;
    align-items: start;
  }
  td {
    height: 32px;
    padding-block: 4px;
  }
  .help {
    white-space: normal;
    overflow-wrap: anywhere;
  }
</style>
