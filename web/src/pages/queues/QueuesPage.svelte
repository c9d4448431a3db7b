<!-- @component All queues. The title names the first one whose delivery waits. -->
<script lang="ts">
  import { listQueues } from '../../api/lists';
  import { addWebhookFailures } from '../../api/queues';
  import Loaded from '../../components/Loaded.svelte';
  import PageButtons from '../../components/PageButtons.svelte';
  import PageTitle from '../../components/PageTitle.svelte';
  import Scroller from '../../components/Scroller.svelte';
  import State from '../../components/State.svelte';
  import Status from '../../components/Status.svelte';
  import { formatCount, plural } from '../../format';
  import { href } from '../../links';
  import { Resource } from '../../state/resource.svelte';
  import { router } from '../../state/router.svelte';
  import { session } from '../../state/session.svelte';
  import CreateQueueDialog from './CreateQueueDialog.svelte';
  import { statusOf, whyWaiting } from './queue';

  const PAGE_SIZE = 15;

  const list = new Resource(async () => addWebhookFailures(await listQueues()), 2000);
  let page = $state(0);

  const queues = $derived(list.value ?? []);
  const search = $derived(router.query('search') ?? '');
  const found = $derived(queues.filter(({ name }) => name.toLowerCase().includes(search.toLowerCase())));
  const stopped = $derived(queues.find(whyWaiting));
</script>

<PageTitle
  title={stopped ? statusOf(stopped).title : queues.length ? plural(queues.length, 'queue') : 'Queues'}
>
  <p>
    {#if stopped}
      {whyWaiting(stopped)} <a class="link" href={href('queues', stopped.name)}>See why</a>
    {:else}
      The workers of a queue acknowledge single records, so a slow record does not stop its partition.
    {/if}
  </p>
  {#snippet actions()}
    <input
      type="search"
      aria-label="Search queues"
      placeholder="Search queues"
      value={search}
      oninput={(event) => router.setQuery({ search: event.currentTarget.value }, { replace: true })}
    />
    <a class="btn go" href={router.withQuery({ new: 1 })}>Create a queue</a>
  {/snippet}
</PageTitle>

<Loaded resource={list} what="the queues">
  {#if queues.length === 0}
    <State
      kind="empty"
      title={session.hasAllPermissions ? 'No queues yet' : 'No queues that you may see'}
      text="A queue gives each record of a topic to one worker. If the worker fails, the record is delivered again, and in the end becomes a dead letter. Workers use HTTP or Kafka's share groups, or the broker posts the records to your URL."
    />
  {:else if found.length === 0}
    <State kind="empty" title="No queue has this text in its name" />
  {:else}
    <section>
      <Scroller label="Queues">
        <table class="wraps">
          <thead>
            <tr>
              <th>Queue</th><th class="opt">Topics</th><th class="num">Lag</th>
              <th class="num opt">Locked</th><th class="num opt">Delayed</th>
              <th class="num opt">Dead letters</th><th>State</th>
            </tr>
          </thead>
          <tbody>
            {#each found.slice(page * PAGE_SIZE, (page + 1) * PAGE_SIZE) as queue (queue.name)}
              <tr>
                <td>
                  <a href={href('queues', queue.name)}><b>{queue.name}</b></a>
                  {#if queue.has_webhook}<span class="tag">webhook</span>{/if}
                </td>
                <td class="mid opt">{queue.topics.join(', ')}</td>
                <td class={['num', { wait: whyWaiting(queue) }]}>{formatCount(queue.lag)}</td>
                {#each [queue.locked, queue.delayed, queue.dead_letters] as count, index (index)}
                  <td class="num opt">{formatCount(count)}</td>
                {/each}
                <td><Status {...statusOf(queue)} /></td>
              </tr>
            {/each}
          </tbody>
        </table>
      </Scroller>
      <PageButtons bind:page size={PAGE_SIZE} total={found.length} what="queues" />
    </section>
  {/if}
</Loaded>

{#if router.query('new')}<CreateQueueDialog
    onclose={() => router.setQuery({ new: undefined, topic: undefined }, { replace: true })}
  />{/if}
