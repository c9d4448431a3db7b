<!-- @component One topic: its facts, and tabs for records, partitions, schemas, storage, settings and readers. -->
<script lang="ts">
  import type { Schemas } from '../../api/client';
  import { hasTier, usageOf } from '../../api/store';
  import { countBytes, countOffsets, listReaders, readTopic } from '../../api/topics';
  import Loaded from '../../components/Loaded.svelte';
  import PageTitle from '../../components/PageTitle.svelte';
  import State from '../../components/State.svelte';
  import Tabs from '../../components/Tabs.svelte';
  import Warnings from '../../components/Warnings.svelte';
  import { formatBytes, formatDateTime, formatDuration, formatRate, plural } from '../../format';
  import { href } from '../../links';
  import { Resource } from '../../state/resource.svelte';
  import { router } from '../../state/router.svelte';
  import { samples, topicMetric } from '../../state/samples.svelte';
  import { session } from '../../state/session.svelte';
  import AcceptWarnings from '../sql/AcceptWarnings.svelte';
  import { selectAll } from '../sql/text';
  import PartitionsTab from './PartitionsTab.svelte';
  import ReadersTab from './ReadersTab.svelte';
  import RecordsTab from './RecordsTab.svelte';
  import Roles from './Roles.svelte';
  import SchemasTab from './schemas/SchemasTab.svelte';
  import SettingsTab from './SettingsTab.svelte';
  import StorageTab from './StorageTab.svelte';

  let { name }: { name: string } = $props();

  const resource = new Resource(() => readTopic(name), 2000);
  const readers = new Resource(async () => (session.seesCluster ? listReaders(name) : undefined), 3000);
  const tab = $derived(router.query('tab'));

  function describeRejection({ code, count, last_at, detail }: Schemas['RejectedWrites']): string {
    const writes = `Records of ${plural(count, 'write')} were rejected with ${code}`;
    return `${writes}, last at ${formatDateTime(last_at)}${detail ? `: ${detail}` : ''}`;
  }
</script>

{#snippet fact(text: string)}
  {const [number, ...unit] = $derived(text.split(' '))}
  <span><b>{number}</b> {unit.join(' ')}</span>
{/snippet}

<PageTitle title={name}>
  {#if resource.value}
    {const { partitions, partition_count, mirror, effective_config: config } = $derived(resource.value)}
    {const compacted = $derived(config['cleanup.policy'].includes('compact'))}
    <div class="facts">
      {@render fact(plural(countOffsets(partitions), compacted ? 'offset' : 'record'))}
      {#if hasTier(resource.value)}
        {@render fact(`${formatBytes(countBytes(partitions))} on disk`)}
        {@render fact(`${formatBytes(usageOf(partitions).store_bytes)} in object storage`)}
      {:else}
        {@render fact(formatBytes(countBytes(partitions)))}
      {/if}
      {@render fact(plural(partition_count, 'partition'))}
      {#if compacted}<span>compacted</span>{/if}
      {#if config['cleanup.policy'].includes('delete')}
        <span>
          retention <b>
            {config['retention.ms'] < 0 ? 'without time limit' : formatDuration(config['retention.ms'])}
          </b>
        </span>
      {/if}
      {#if samples.latest}<span>
          <b>{formatRate(samples.rate(topicMetric(name, 'records_in')))}</b> in/s
        </span>{/if}
      {#if readers.value}{@render fact(plural(readers.value.length, 'reader'))}{/if}
      {#if mirror}<span>
          written by the mirror <a class="link" href={href('mirrors', mirror)}>{mirror}</a>
        </span>{/if}
      <Roles topic={name} />
    </div>
  {/if}
  {#snippet actions()}
    <AcceptWarnings
      result={name}
      warnings={resource.value?.warning_details}
      onchange={() => resource.refresh()}
    />
    {#if resource.value?.internal === false}
      <a class="btn" href={href('sql', undefined, { sql: selectAll(name) })}>Query</a>
      <a class="btn" href={href('processors', undefined, { new: 1, source: name })}>Create a processor</a>
      {#if !resource.value.mirror}<a class="btn" href={href('produce', undefined, { topic: name })}>
          Produce
        </a>{/if}
    {/if}
  {/snippet}
</PageTitle>

<Loaded {resource} what="the topic">
  {#snippet children(topic)}
    <Warnings
      causes={[
        ...(topic.warning ? [topic.warning] : []),
        ...(topic.omissions ?? []),
        ...(topic.rejected_writes ?? []).map(describeRejection),
      ]}
    />
    <Tabs
      label="Topic"
      tabs={{
        records: 'Records',
        partitions: 'Partitions',
        ...(!topic.internal && { schemas: 'Schemas', storage: 'Storage' }),
        settings: 'Settings',
        ...(session.seesCluster && { readers: 'Readers' }),
      }}
    />
    {#if tab === 'partitions'}
      <PartitionsTab {topic} onchange={() => resource.refresh()} />
    {:else if tab === 'schemas' && !topic.internal}
      <SchemasTab {topic} onchange={() => resource.refresh()} />
    {:else if tab === 'storage' && !topic.internal}
      <StorageTab {topic} onchange={() => resource.refresh()} />
    {:else if tab === 'settings'}
      <SettingsTab {topic} readers={readers.value ?? []} onchange={() => resource.refresh()} />
    {:else if tab === 'readers' && session.seesCluster}
      <ReadersTab topic={name} {readers} />
    {:else if !session.mayRead(topic)}
      <State
        kind="empty"
        title="You may not read the records"
        text="They need the permission to read the topic {name}."
      />
    {:else}
      {#key topic.id}<RecordsTab {topic} />{/key}
    {/if}
  {/snippet}
</Loaded>
