<!-- @component One queue: its figures, and tabs for partitions, a worker, the webhook and settings. -->
<script lang="ts">
  import type { Queue } from '../../api/lists';
  import { addWebhookFailures, readQueue } from '../../api/queues';
  import Figures from '../../components/Figures.svelte';
  import Loaded from '../../components/Loaded.svelte';
  import PageTitle from '../../components/PageTitle.svelte';
  import State from '../../components/State.svelte';
  import Tabs from '../../components/Tabs.svelte';
  import Time from '../../components/Time.svelte';
  import { formatCount, plural } from '../../format';
  import { href } from '../../links';
  import { Resource } from '../../state/resource.svelte';
  import { router } from '../../state/router.svelte';
  import { session } from '../../state/session.svelte';
  import Controls from './Controls.svelte';
  import Partitions from './Partitions.svelte';
  import { DEAD_LETTER_TOPIC, statusOf, whyWaiting } from './queue';
  import Settings from './Settings.svelte';
  import Webhook from './Webhook.svelte';
  import Worker from './Worker.svelte';

  let { name }: { name: string } = $props();

  const TABS = { partitions: 'Partitions', worker: 'Be a worker', webhook: 'Webhook', settings: 'Settings' };

  const resource = new Resource(
    async () => (await addWebhookFailures([await readQueue(name)]))[0] as Queue,
    1000,
  );
  const tab = $derived(router.query('tab'));
  /** The new secret of the webhook. It cannot be read again, so a change of the tab must not lose it. */
  let secret = $state<string>();

  function onchange() {
    resource.refresh();
  }
</script>

<PageTitle title={resource.value ? statusOf(resource.value).title : name}>
  {#if resource.value}
    {const { topics, config, members, delayed_until, owner } = $derived(resource.value)}
    {const letters = $derived(String(config[DEAD_LETTER_TOPIC] ?? ''))}
    <p class="wait" role="status">{whyWaiting(resource.value)}</p>
    <div class="facts">
      {#each topics as topic (topic)}
        <span>topic <a class="link" href={href('topics', topic)}>{topic}</a></span>
      {/each}
      {#if config.order === 'key'}<span>in order by key</span>{/if}
      {#if members > 0}<span>{plural(members, 'Kafka member')}</span>{/if}
      {#if delayed_until}<span>the first delay ends at <Time ms={delayed_until} /></span>{/if}
      <span>
        {#if letters}
          dead letters and redrive in <a class="link" href={href('dead-letters', letters)}>{letters}</a>
        {:else if config[DEAD_LETTER_TOPIC] === ''}discards dead records{/if}
      </span>
      {#if letters && !owner && resource.value.topic}
        <span>no owner for its dead letters: save the settings to become the owner</span>
      {:else if owner && session.login?.required}
        <span>dead letters are stored for <b>{owner}</b></span>
      {/if}
    </div>
  {/if}
  {#snippet actions()}{#if resource.value}<Controls queue={resource.value} {onchange} />{/if}{/snippet}
</PageTitle>

<Loaded {resource} what="the queue">
  {#snippet children(queue)}
    <section>
      <Figures
        figures={[
          ['Lag', formatCount(queue.lag), 'unfinished'],
          ['Locked', formatCount(queue.locked), 'by workers'],
          ['Delayed', formatCount(queue.delayed), 'until their time'],
          ['Dead letters', formatCount(queue.dead_letters), 'stored'],
          ['Discarded', formatCount(queue.discarded), 'without a dead letter'],
          ['Lost', formatCount(queue.lost), 'removed too early'],
        ]}
      />
    </section>
    <Tabs label="Queue" tabs={TABS} />
    <div class="tab">
      {#if tab === 'settings'}
        <Settings {queue} {onchange} />
      {:else if tab !== 'worker' && tab !== 'webhook'}
        <Partitions partitions={queue.partitions} />
      {:else if queue.topic === null}
        <State
          kind="empty"
          title="Only Kafka clients use this queue"
          text="HTTP workers and a webhook need one topic. Choose it under Settings."
        />
      {:else if tab === 'webhook'}
        <Webhook {queue} bind:secret {onchange} />
      {/if}
      <!-- The worker keeps its record while another tab is shown. -->
      {#if queue.topic !== null}<div hidden={tab !== 'worker'}><Worker {queue} {onchange} /></div>{/if}
    </div>
  {/snippet}
</Loaded>

<style>
  .facts {
    overflow-wrap: anywhere;
  }
  .tab {
    margin-top: 24px;
  }
</style>
