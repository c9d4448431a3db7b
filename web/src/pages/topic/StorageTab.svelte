<!-- @component What each partition has on disk and in the object store, and the topic's Iceberg table. -->
<script lang="ts">
  import { api, unwrap, type Schemas } from '../../api/client';
  import { hasTier, usageOf } from '../../api/store';
  import type { Topic } from '../../api/topics';
  import Notice from '../../components/Notice.svelte';
  import Problem from '../../components/Problem.svelte';
  import State from '../../components/State.svelte';
  import { formatCount } from '../../format';
  import { href } from '../../links';
  import { Action } from '../../state/resource.svelte';
  import { describeLocalRetention } from '../storage/retention';
  import Tables from '../storage/Tables.svelte';
  import UsageFigures from '../storage/UsageFigures.svelte';
  import UsageTable from '../storage/UsageTable.svelte';

  let { topic, onchange }: { topic: Topic; onchange: () => void } = $props();

  const request = new Action();
  const rows = $derived(
    topic.partitions.map((entry) => ({
      name: `Partition ${entry.partition}`,
      href: href('topics', topic.name, { offset: `${entry.partition}:${entry.log_start_offset}` }),
      usage: usageOf([entry]),
      hasTier: true,
      note: describeColdOffsets(entry),
    })),
  );

  function describeColdOffsets({ log_start_offset: start, tier }: Schemas['Partition']): string {
    const end = tier?.local_start_offset ?? start;
    return end > start ? `offsets ${formatCount(start)} to ${formatCount(end - 1)}` : 'nothing';
  }

  async function turnOn() {
    await unwrap(
      api.PATCH('/v1/topics/{topic}', {
        params: { path: { topic: topic.name } },
        body: { config: { 'remote.storage.enable': true } },
      }),
    );
    onchange();
  }
</script>

{#if hasTier(topic)}
  <div class="stack tab">
    {#if topic.effective_config['remote.log.copy.disable']}
      <Notice title="Uploads are stopped">The setting <code>remote.log.copy.disable</code> is true.</Notice>
    {/if}
    <UsageFigures
      usage={usageOf(topic.partitions)}
      more={[['Stays on disk', describeLocalRetention(topic)]]}
    />
    <div><UsageTable noun="Partition" noteTitle="Only in object storage" {rows} /></div>
    <p class="dim">
      Readers get all records, wherever they are. The
      <a class="link" href={href('topics', topic.name, { tab: 'settings' })}>settings</a>
      <code>local.retention.ms</code> and <code>local.retention.bytes</code> say what stays on disk.
    </p>
  </div>
{:else}
  <State
    kind="empty"
    title="All records are on the disks"
    text="Tiered storage copies them to object storage. Backups then include them, and old ones can leave the disks."
  >
    <button class="btn go" disabled={request.busy} onclick={() => request.run(turnOn)}>
      Enable tiered storage
    </button>
  </State>
  <Problem error={request.error} />
{/if}
<Tables topics={[topic]} example={topic.name} />

<style>
  .tab {
    margin-top: 24px;
  }
</style>
