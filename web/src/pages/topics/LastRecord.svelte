<!-- @component The age of a topic's last record: from the samples if they have one, otherwise from one read. -->
<script lang="ts">
  import { api, unwrap } from '../../api/client';
  import { countOffsets, type Topic } from '../../api/topics';
  import Time from '../../components/Time.svelte';
  import { Resource } from '../../state/resource.svelte';
  import { samples, topicMetric } from '../../state/samples.svelte';
  import { session } from '../../state/session.svelte';

  let { topic }: { topic: Topic } = $props();

  const name = $derived(topic.name);
  const sampled = $derived(samples.all.findLast(topicMetric(name, 'records_in'))?.time);
  /**
   * The offset count of a topic that the samples leave out, which changes when records arrive. It is 0 while
   * no read is needed.
   */
  const unsampledOffsets = $derived(
    samples.latest && !sampled && session.mayRead(topic) ? countOffsets(topic.partitions) : 0,
  );

  const read = new Resource(async (signal) => {
    if (unsampledOffsets === 0) return undefined;
    const params = { path: { topic: name }, query: { from: 'tail:1', format: 'text' as const } };
    const { records } = await unwrap(api.GET('/v1/topics/{topic}/records', { params, signal }));
    return records.length ? Math.max(...records.map(({ timestamp }) => timestamp)) : undefined;
  });
  const time = $derived(sampled ?? read.value);
</script>

{#if time === undefined}–{:else}<Time ms={time} ago />{/if}
