<!-- @component The overview of a broker with topics: the summary, the flow, the newest records and plots. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { readCluster } from '../../api/cluster';
  import { ifFound } from '../../api/reads';
  import { readStore, STORE_POLL_MS } from '../../api/store';
  import { readTopic } from '../../api/topics';
  import PageTitle from '../../components/PageTitle.svelte';
  import { plural } from '../../format';
  import { href } from '../../links';
  import { Resource } from '../../state/resource.svelte';
  import { router } from '../../state/router.svelte';
  import { samples } from '../../state/samples.svelte';
  import { session } from '../../state/session.svelte';
  import BrokerPlots from './BrokerPlots.svelte';
  import { buildFlow } from './flow';
  import FlowDiagram from './FlowDiagram.svelte';
  import FlowList from './FlowList.svelte';
  import type { Inventory } from './inventory';
  import { limitFlow, placeNodes, recordActivity, type Activity } from './layout';
  import NewestRecords from './NewestRecords.svelte';
  import { summarize, type Summary } from './summary';

  let { inventory }: { inventory: Inventory } = $props();

  const NODES_MAX = 40;
  const DIAGRAM_WIDTH_MIN = 900;
  const UNKNOWN: Summary = {
    title: 'The state of the broker is unknown',
    reason: 'This is the last known state. The page reconnects by itself.',
  };

  const maySeeStore = $derived(session.may('alter', 'cluster'));
  const store = new Resource(async () => (maySeeStore ? readStore() : undefined), STORE_POLL_MS);
  const cluster = new Resource(readCluster, 5000);
  let width = $state(0);
  const summary = $derived(samples.retryAt ? UNKNOWN : summarize(inventory, store.value, cluster.value));
  const wholeFlow = $derived(buildFlow(inventory));
  let history: Activity = new Map();
  const activity = $derived.by(() => (history = recordActivity(history, wholeFlow.nodes)));
  const flow = $derived(limitFlow(wholeFlow, NODES_MAX, activity));
  const nodes = $derived(placeNodes(flow, activity));
  const omitted = $derived(
    inventory.totals.topics + wholeFlow.nodes.filter(({ kind }) => kind !== 'topic').length - nodes.length,
  );

  const firstBusiest = untrack(() => inventory.busiest);
  const shownName = $derived(router.query('topic') ?? firstBusiest);
  const listed = $derived(inventory.topics.find(({ name }) => name === shownName));
  // The shown topic stays when others become busier.
  const chosen = new Resource(async () =>
    shownName ? (listed ?? ifFound(readTopic(shownName))) : undefined,
  );
  const shown = $derived(listed ?? chosen.value ?? inventory.topics[0]);
  const choices = $derived(new Set([...inventory.topics, ...(shown ? [shown] : [])].map(({ name }) => name)));
</script>

<PageTitle title={summary.title}>
  <p>
    {summary.reason}
    {#if summary.href}<a class="link" href={summary.href}>{summary.linkText ?? 'See why'}</a>{/if}
  </p>
</PageTitle>

<div class="flow" bind:clientWidth={width}>
  {#if width >= DIAGRAM_WIDTH_MIN}<FlowDiagram
      {nodes}
      edges={flow.edges}
      available={width}
    />{:else if width}<FlowList {nodes} edges={flow.edges} />{/if}
  {#if omitted > 0}
    <p class="dim">
      The flow leaves out {plural(omitted, 'quieter node')}.
      <a class="link" href={href('topics')}>See all topics</a>
    </p>
  {/if}
</div>

<div class="two">
  {#if shown}
    <div>
      <div class="head">
        <h2>
          <label for="shown-topic">Newest records in</label>
        </h2>
        <select
          id="shown-topic"
          value={shown.name}
          onchange={(event) => router.setQuery({ topic: event.currentTarget.value })}
        >
          {#each choices as name (name)}<option>{name}</option>{/each}
        </select>
        <a class="link end opt" href={href('topics', shown.name)}>Open topic</a>
      </div>
      {#key shown.id}<NewestRecords topic={shown} />{/key}
    </div>
  {/if}
  <div>
    <div class="head">
      <h2>{samples.latest?.cluster ? 'All nodes' : 'This broker'}</h2>
      <span class="dim">up to 15 minutes</span>
    </div>
    <BrokerPlots />
  </div>
</div>

<style>
  .flow {
    margin: 20px 0;
  }
  h2 {
    line-height: var(--control-small);
  }
  select {
    max-width: 55%;
    min-height: var(--control-small);
    padding: 0 4px;
  }
</style>
