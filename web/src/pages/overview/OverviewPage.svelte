<!-- @component The first page. It depends on what the broker has: nothing, only the demo, or more. -->
<script lang="ts">
  import Loaded from '../../components/Loaded.svelte';
  import PageTitle from '../../components/PageTitle.svelte';
  import State from '../../components/State.svelte';
  import { href } from '../../links';
  import { Resource } from '../../state/resource.svelte';
  import { router } from '../../state/router.svelte';
  import { samples } from '../../state/samples.svelte';
  import { session } from '../../state/session.svelte';
  import { DEMO_PROCESSOR, DEMO_TOPIC, findUntouchedDemo } from './demo';
  import FirstRun from './FirstRun.svelte';
  import { topicRate } from './flow';
  import { loadInventory } from './inventory';
  import Overview from './Overview.svelte';

  const resource = new Resource(loadInventory, 3000);
  /**
   * Whether the demo's records are arriving. The first samples of a new broker say nothing yet, so they count
   * as yes.
   */
  const arriving = $derived(!samples.retryAt && (samples.all.length < 3 || topicRate(DEMO_TOPIC) > 0));
</script>

<Loaded {resource} what="the overview">
  {#snippet children(inventory)}
    {const demo = $derived(findUntouchedDemo(inventory))}
    {#if inventory.topics.length === 0}
      <PageTitle title="The broker is running, and has no topics yet">
        <p>To see it with live data, start it with <code>levada serve --demo</code>.</p>
      </PageTitle>
      <State
        kind="empty"
        title="Records flow through topics"
        text="Create a topic and produce a record. This page then shows who writes and who reads."
      >
        <a class="btn go" href={href('topics', undefined, { new: 1 })}>Create a topic</a>
        <a class="btn" href={href('mirrors')}>Mirror a database</a>
        <a class="btn" href="/docs">Read the API reference</a>
      </State>
    {:else if demo && session.mayRead(demo) && router.query('view') !== 'flow'}<FirstRun
        topic={demo}
        {arriving}
        processor={inventory.processors.find(({ name }) => name === DEMO_PROCESSOR)?.name}
      />
    {:else}
      <Overview {inventory} />
    {/if}
  {/snippet}
</Loaded>
