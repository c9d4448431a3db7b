<!-- @component The newest records of a topic, live, with a map if they have coordinates. The children are beside the list. -->
<script lang="ts">
  import { untrack, type Snippet } from 'svelte';
  import type { Topic } from '../../api/topics';
  import PayloadText from '../../components/PayloadText.svelte';
  import Problem from '../../components/Problem.svelte';
  import State from '../../components/State.svelte';
  import Time from '../../components/Time.svelte';
  import { href, recordHref } from '../../links';
  import { positionOf, valueOf } from '../../records/payload';
  import { Tail, tailOf } from '../../state/tail.svelte';
  import { pointOf } from './map';
  import WorldMap from './WorldMap.svelte';

  let { topic, children }: { topic: Topic; children?: Snippet } = $props();

  const MAP_RECORDS = 1000;
  /** The lag above which the list restarts at the end of the topic. A topic can be faster than a page. */
  const LAG_MAX = 100_000;

  const name = $derived(topic.name);
  let tail = $derived(createTail());
  const hasMap = $derived(tail.rows.slice(0, 20).some(pointOf));

  function createTail() {
    return new Tail(
      name,
      tailOf(
        MAP_RECORDS,
        untrack(() => topic.partitions.length),
      ),
    );
  }

  $effect(() => {
    const started = tail;
    started.start();
    return () => started.stop();
  });
  $effect(() => {
    if (tail.counts.lag > LAG_MAX && tail.counts.received > LAG_MAX) tail = createTail();
  });
</script>

<Problem error={tail.error} />
{#if hasMap}
  <div class="map">
    <WorldMap points={tail.rows.slice(0, MAP_RECORDS).flatMap((record) => pointOf(record) ?? [])} />
  </div>
{/if}
<div class={{ two: children }}>
  {#if tail.caughtUp && tail.rows.length === 0}
    <State kind="empty" title="No records in {name} yet">
      <a class="btn" href={href('produce', undefined, { topic: name })}>Produce a record</a>
    </State>
  {:else}
    <ol aria-label="Newest records">
      {#each tail.rows.slice(0, hasMap ? 5 : 14) as record, slot (slot)}
        {const point = $derived(pointOf(record))}
        <li>
          <a href={recordHref(name, record.partition, record.offset)}>
            {#if point?.magnitude}<b class="num">{point.magnitude}</b>{:else}<span class="num dim">
                {positionOf(record)}
              </span>{/if}
            <span class="value clip">
              {#if point?.place}{point.place}{:else}<PayloadText payload={valueOf(record)} />{/if}
            </span>
            <span class="dim"><Time ms={record.timestamp} ago /></span>
          </a>
        </li>
      {/each}
    </ol>
  {/if}
  {@render children?.()}
</div>

<style>
  .map {
    max-width: max(720px, (100vh - 390px) * 2.25);
    margin: 8px auto 12px;
  }
  li a {
    display: flex;
    align-items: center;
    gap: 12px;
    height: 28px;
    border-top: 1px solid var(--line);
  }
  .num {
    min-width: 36px;
  }
  .value {
    flex: 1;
  }
  a:hover .value {
    color: var(--water);
  }
</style>
