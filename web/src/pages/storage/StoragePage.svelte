<!-- @component What is on the disks and what is in the object store: tiers, backups and tables. -->
<script lang="ts">
  import { api, unwrap, type Schemas } from '../../api/client';
  import { faultOf, hasTier, readStore, STORE_POLL_MS, usageOf } from '../../api/store';
  import { summarizeTopics, SUMMARY_TOPICS_MAX } from '../../api/topics';
  import CodeSheet from '../../components/CodeSheet.svelte';
  import type { Figure } from '../../components/Figures.svelte';
  import Loaded from '../../components/Loaded.svelte';
  import Notice from '../../components/Notice.svelte';
  import PageTitle from '../../components/PageTitle.svelte';
  import Problem from '../../components/Problem.svelte';
  import { formatAgo, formatSome, plural } from '../../format';
  import { href } from '../../links';
  import { now } from '../../state/clock';
  import { Action, Resource } from '../../state/resource.svelte';
  import { session } from '../../state/session.svelte';
  import Backups from './Backups.svelte';
  import { describeLocalRetention } from './retention';
  import StoreCheck from './StoreCheck.svelte';
  import StoreFault from './StoreFault.svelte';
  import Tables from './Tables.svelte';
  import UsageFigures from './UsageFigures.svelte';
  import UsageTable from './UsageTable.svelte';

  const maySeeStore = $derived(session.may('alter', 'cluster'));
  const resource = new Resource(async () => (maySeeStore ? readStore() : undefined), STORE_POLL_MS);
  const topics = new Resource(loadTopics, 3000);
  const backup = new Action();
  let made = $state.raw<Schemas['Backup']>();

  const store = $derived(resource.value);
  const isUsed = $derived(store !== undefined && store.state !== 'unused');
  const fault = $derived(store && faultOf(store));
  const rows = $derived(
    (topics.value?.topics ?? []).map((topic) => ({
      name: topic.name,
      href: href('topics', topic.name, { tab: 'storage' }),
      usage: usageOf(topic.partitions),
      hasTier: hasTier(topic),
      note: describeLocalRetention(topic),
    })),
  );
  const tiered = $derived(topics.value?.totals.tiered_topics ?? 0);
  const count = $derived(topics.value?.totals.topics ?? 0);
  const lastBackup = $derived<Figure[]>(
    store ? [['Last backup', store.last_backup ? formatAgo(store.last_backup.time, now()) : 'none']] : [],
  );

  async function loadTopics() {
    const [largest, withTables] = await Promise.all([
      summarizeTopics({ sort: 'size' }),
      summarizeTopics({ tables: true, sort: 'attention', limit: SUMMARY_TOPICS_MAX }),
    ]);
    return { ...largest, tables: withTables.topics.toSorted((a, b) => (a.name < b.name ? -1 : 1)) };
  }

  function title(): string {
    const stopped = topics.value?.tables.find(({ table }) => table?.error);
    if (stopped) return `The Iceberg table of ${stopped.name} has stopped`;
    if (count === 0) return 'Storage';
    if (tiered === 0) return 'All records are on the disks';
    if (tiered === count) return 'Every topic is copied to object storage';
    return `${tiered} of ${plural(count, 'topic')} ${tiered === 1 ? 'is' : 'are'} copied to object storage`;
  }

  async function backUp() {
    made = undefined;
    made = await unwrap(api.POST('/v1/store/backups'));
    resource.refresh();
  }
</script>

<PageTitle title={fault ?? title()}>
  {#if store && isUsed}
    <div class="facts"><code class="url">{store.url}{store.id && `/${store.id}`}</code></div>
  {:else}
    <p>
      Object storage holds tiered records, backups and Iceberg tables.
      {#if !maySeeStore}Its state and its backups need the permission to alter the cluster.{/if}
    </p>
  {/if}
  {#snippet actions()}
    {#if isUsed}
      <span class="done mid" role="status">
        {made?.bad_objects.length === 0 ? 'The backup is in object storage.' : ''}
      </span>
      <button class="btn go" disabled={backup.busy} onclick={() => backup.run(backUp)}>
        {backup.busy ? 'Backing up…' : 'Back up'}
      </button>
    {/if}
  {/snippet}
</PageTitle>

{#if store && fault}<StoreFault {store} onchange={() => resource.refresh()} />{/if}
<div class="stack results">
  <Problem error={backup.error ?? resource.error} />
  {#if made?.bad_objects.length}
    <Notice title="The backup is damaged">
      It needs {plural(made.bad_objects.length, 'missing or damaged object')}. A repair makes a new backup.
    </Notice>
  {/if}
  {#if made?.behind.length}
    <Notice title="The backup lacks the newest records">
      The upload of {formatSome(made.behind.map(({ topic, partition }) => `${topic}/${partition}`))} did not finish
      in time.
    </Notice>
  {/if}
  {#if made?.behind_processors?.length}
    <Notice title="The backup is not complete for all processors">
      After a restore, {formatSome(made.behind_processors)} may lack rows or write them twice. Make another backup
      when all nodes answer and have the same version.
    </Notice>
  {/if}
</div>

{#if store && isUsed}<StoreCheck {store} onchange={() => resource.refresh()} />{/if}

<Loaded resource={topics} what="the topics">
  {#snippet children({ totals, tables })}
    <section>
      <UsageFigures usage={totals} more={lastBackup} />
    </section>
    {#if rows.length > 0}
      <section>
        <UsageTable noun="Topic" noteTitle="Stays on disk" {rows} />
        {#if count > rows.length}<p class="dim">
            These are the {rows.length} largest of {plural(count, 'topic')}.
          </p>{/if}
      </section>
    {/if}
    {#if store && !isUsed}
      <section class="stack start">
        <CodeSheet title="Use a bucket" text="levada serve --store-url s3://BUCKET/PREFIX" />
        <p class="mid">
          New topics then use tiered storage, and the broker makes backups automatically. A single node needs
          no bucket: open a topic, enable tiered storage, and its objects go to <code>{store.url}</code>.
        </p>
      </section>
    {/if}
    <div class={{ two: isUsed }}>
      <Tables topics={tables} example={rows[0]?.name ?? 'TOPIC'} />
      {#if store && isUsed}<Backups {store} />{/if}
    </div>
  {/snippet}
</Loaded>

<style>
  .url,
  .start {
    overflow-wrap: anywhere;
  }
  .done {
    align-self: center;
  }
  .done:empty {
    position: absolute;
  }
  .results:has(:global(*)) {
    margin-top: 16px;
  }
  .start {
    gap: 8px;
  }
  .two {
    row-gap: 0;
  }
</style>
