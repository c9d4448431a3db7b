<!-- @component The real use of a version since the broker started: calls, time, memory, faults and log. -->
<script lang="ts">
  import { api, unwrap } from '../../api/client';
  import Figures from '../../components/Figures.svelte';
  import Loaded from '../../components/Loaded.svelte';
  import LogView from '../../components/LogView.svelte';
  import { formatBytes, formatCount, formatDuration, plural } from '../../format';
  import { Resource } from '../../state/resource.svelte';

  let { name, version }: { name: string; version: number } = $props();

  const path = $derived({ module: name });
  const resource = new Resource(
    () => unwrap(api.GET('/v1/modules/{module}/stats', { params: { path, query: { version } } })),
    2000,
  );
</script>

<p class="mid">The use of version {version} since the broker started. Dry runs do not count.</p>
<Loaded {resource} what="the statistics">
  {#snippet children(stats)}
    <Figures
      figures={[
        ['Calls', formatCount(stats.calls), `with ${plural(stats.records, 'record')}`],
        ['CPU time', formatDuration(stats.cpu_us / 1000)],
        ['Call latency, p99', formatDuration(stats.call_p99_us / 1000)],
        ['Peak memory', formatBytes(stats.memory_peak_bytes), plural(stats.instances, 'instance')],
        ['Errors', formatCount(stats.errors), stats.fallbacks ? plural(stats.fallbacks, 'fallback') : ''],
        ['Traps', formatCount(stats.traps)],
        ['Timeouts', formatCount(stats.deadlines)],
        ['Invalid results', formatCount(stats.refused_answers)],
        ...Object.entries(stats.counters).map(([counter, value]): [string, string, string] => [
          counter,
          formatCount(value),
          'counted by the module',
        ]),
      ]}
    />
    {#if stats.counters_dropped > 0}
      <p class="mid">
        The broker has ignored {plural(stats.counters_dropped, 'addition')}: a version has at most 64
        counters, with names of 1 to 64 bytes.
      </p>
    {/if}
  {/snippet}
</Loaded>
<LogView
  read={(query) =>
    unwrap(api.GET('/v1/modules/{module}/logs', { params: { path, query: { ...query, version } } }))}
/>
