<!-- @component All topics, to find one. -->
<script lang="ts">
  import { totalBytes, usageOf } from '../../api/store';
  import { countOffsets, listReaders, summarizeTopics, SUMMARY_TOPICS_MAX } from '../../api/topics';
  import Loaded from '../../components/Loaded.svelte';
  import PageTitle from '../../components/PageTitle.svelte';
  import Sparkline from '../../components/Sparkline.svelte';
  import State from '../../components/State.svelte';
  import { formatBytes, formatCount, formatRate, plural } from '../../format';
  import { href } from '../../links';
  import { Resource } from '../../state/resource.svelte';
  import { router } from '../../state/router.svelte';
  import { samples, topicMetric } from '../../state/samples.svelte';
  import { session } from '../../state/session.svelte';
  import CreateTopicDialog from './CreateTopicDialog.svelte';
  import LastRecord from './LastRecord.svelte';

  const PAGE_ROWS = 50;
  const SORTS = ['rate', 'records', 'size'];

  const summary = new Resource(load, 5000);
  const readers = new Resource(async () => (session.seesCluster ? listReaders() : undefined), 5000);
  let limit = $state(PAGE_ROWS);

  const search = $derived(router.query('search') ?? '');
  const sort = $derived(router.query('sort') ?? '');
  const withInternal = $derived(router.query('internal') !== undefined);
  const own = $derived(summary.value?.own);
  const found = $derived(summary.value?.totals.topics ?? 0);

  /**
   * Loads the matching topics, and the totals for the title. The title covers all topics, whatever the table
   * shows.
   */
  async function load() {
    const [matching, all] = await Promise.all([
      summarizeTopics({ search, internal: withInternal, sort: SORTS.includes(sort) ? sort : 'name', limit }),
      search || withInternal ? summarizeTopics({ limit: 0 }) : undefined,
    ]);
    return { ...matching, own: (all ?? matching).totals };
  }
</script>

{#snippet sortable(key: string, label: string, classes = '')}
  <th class={classes} aria-sort={sort === key ? (key ? 'descending' : 'ascending') : undefined}>
    <a href={router.withQuery({ sort: key })}>{label}</a>
  </th>
{/snippet}

<PageTitle title={own?.topics ? plural(own.topics, 'topic') : 'Topics'}>
  {#if own?.topics}
    <p>
      {plural(own.offsets, 'record')} in {plural(own.partitions, 'partition')}, {formatBytes(own.local_bytes)} on
      disk{#if own.store_bytes}, <a class="link" href={href('storage')}>
          {formatBytes(own.store_bytes)} in object storage
        </a>{/if}.
    </p>
  {/if}
  {#snippet actions()}<a class="btn go" href={router.withQuery({ new: 1 })}>Create a topic</a>{/snippet}
</PageTitle>

<div class="tools actions">
  <input
    type="search"
    aria-label="Search topics"
    placeholder="Search topics"
    value={search}
    oninput={(event) => router.setQuery({ search: event.currentTarget.value }, { replace: true })}
  />
  <label class="check">
    <input
      type="checkbox"
      checked={withInternal}
      onchange={() => router.setQuery({ internal: withInternal ? undefined : 1 })}
    />Show internal topics
  </label>
</div>

<Loaded resource={summary} what="the topics">
  {#if found === 0}
    <State
      kind="empty"
      title={search
        ? `No topic has "${search}" in its name`
        : session.hasAllPermissions
          ? 'No topics yet'
          : 'No topics that you may see'}
      text="A topic is a log of records. Create one, and then produce to it."
    />
  {:else}
    <div class="sheet wide">
      <table aria-label="Topics" aria-rowcount={found + 1}>
        <thead>
          <tr>
            {@render sortable('', 'Topic')}
            {#if session.seesCluster}<th class="opt">Last 3 minutes</th>
              {@render sortable('rate', 'In/s', 'num')}{/if}
            {@render sortable('records', 'Records', 'num')}
            {@render sortable('size', 'Size', 'num')}
            <th class="num opt">Partitions</th>{#if session.seesCluster}<th class="num opt">Readers</th><th
                class="num opt"
              >
                Last record
              </th>{/if}
          </tr>
        </thead>
        <tbody>
          {#each summary.value?.topics ?? [] as topic (topic.name)}
            {const rates = $derived(
              topic.internal ? [] : samples.rates(topicMetric(topic.name, 'records_in'), 180),
            )}
            <tr>
              <td class="name clip">
                <a href={href('topics', topic.name)}><b>{topic.name}</b></a>
                {#if topic.effective_config['cleanup.policy'].includes('compact')}<span class="tag opt">
                    compacted
                  </span>{/if}
                {#if topic.table}<span class="tag opt">Iceberg</span>{/if}
                {#if topic.partitions.some(({ unavailable }) => unavailable)}<span class="fail">
                    unavailable
                  </span>{/if}
              </td>
              {#if session.seesCluster}<td class="trend opt"><Sparkline values={rates} width={160} /></td>
                <td class="num">{topic.internal ? '–' : formatRate(rates.at(-1) ?? 0)}</td>{/if}
              <td class="num">{formatCount(countOffsets(topic.partitions))}</td>
              <td class="num">{formatBytes(totalBytes(usageOf(topic.partitions)))}</td>
              <td class="num opt">{formatCount(topic.partition_count)}</td>
              {#if session.seesCluster}<td class="num opt">
                  {readers.value?.filter((reader) => reader.topic === topic.name).length}
                </td><td class="num opt mid"><LastRecord {topic} /></td>{/if}
            </tr>
          {/each}
        </tbody>
      </table>
    </div>
    {#if found > limit}
      <div class="tools actions">
        {#if limit < SUMMARY_TOPICS_MAX}<button class="btn" onclick={() => (limit += PAGE_ROWS)}>
            Show more
          </button>{:else}Search to find the others.{/if}
        <span class="mid">{limit} of {plural(found, 'topic')}</span>
      </div>
    {/if}
  {/if}
</Loaded>

{#if router.query('new')}<CreateTopicDialog
    onclose={() => router.setQuery({ new: undefined }, { replace: true })}
  />{/if}

<style>
  .tools {
    gap: 4px 20px;
    margin: 20px 0 12px;
  }
  [type='search'] {
    flex: 0 1 360px;
  }
  .name {
    width: 34%;
    min-width: 140px;
    max-width: 0;
  }
  .trend {
    width: 184px;
  }
  [aria-sort],
  th a:hover {
    color: var(--ink);
    font-weight: 600;
  }
</style>
