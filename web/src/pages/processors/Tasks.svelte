<!-- @component The rates of a processor, and the position and counts of each of its tasks. -->
<script lang="ts">
  import Plot from '../../components/Plot.svelte';
  import Scroller from '../../components/Scroller.svelte';
  import Time from '../../components/Time.svelte';
  import { formatBytes, formatCount } from '../../format';
  import { processorMetric, samples } from '../../state/samples.svelte';
  import { session } from '../../state/session.svelte';
  import type { Processor } from './requests';

  let { processor }: { processor: Processor } = $props();

  const COUNTS = [
    ['position', 'Position'],
    ['lag', 'Lag'],
    ['records_in', 'In'],
    ['records_out', 'Out'],
    ['dropped_late', 'Late'],
    ['skipped', 'Skipped'],
    ['failed_expressions', 'Gave NULL'],
    ['errors', 'Failed'],
    ['lost', 'Lost'],
  ] as const;

  const UNSORTED = ['unsorted', 'Unsorted'] as const;
  const counts = $derived(processor.document.stateful?.sorted ? [...COUNTS, UNSORTED] : COUNTS);

  // A column appears only when a task has something to show in it.
  const SIZES = [
    ['file_bytes', 'State file'],
    ['restored_bytes', 'Read at start'],
  ] as const;
  const sizes = $derived(SIZES.filter(([field]) => processor.tasks.some((task) => task[field] > 0)));
  const hasStandbys = $derived(processor.tasks.some((task) => task.standbys.length > 0));
</script>

{#if session.seesCluster}<div>
    <Plot
      title="Records in"
      unit="/s"
      values={samples.rates(processorMetric(processor.name, 'records_in'))}
    />
    <Plot
      title="Records out"
      unit="/s"
      values={samples.rates(processorMetric(processor.name, 'records_out'))}
    />
    <Plot title="Lag" waiting values={samples.series(processorMetric(processor.name, 'lag'))} />
  </div>{/if}
<Scroller label="Tasks" maxHeight="520px">
  <table>
    <thead>
      <tr>
        <th>Partition</th>{#each counts as [field, label] (field)}<th class="num">{label}</th>{/each}<th
          class="num"
        >
          State
        </th>
        {#each sizes as [field, label] (field)}<th class="num">{label}</th>{/each}
        {#if hasStandbys}<th>Standbys</th>{/if}
        <th>Stream time</th>
      </tr>
    </thead>
    <tbody>
      {#each processor.tasks as task, index (index)}
        <tr>
          <td>
            {task.topic} <b>{task.partition}</b>
            {#if task.waiting}<p class="wait">{task.waiting.reason}</p>{/if}
          </td>
          {#each counts as [field] (field)}<td class={['num', { dim: task[field] === 0 }]}>
              {formatCount(task[field])}
            </td>{/each}
          <td class="num mid">{formatBytes(task.state_bytes)}</td>
          {#each sizes as [field] (field)}<td class="num mid">{formatBytes(task[field])}</td>{/each}
          {#if hasStandbys}
            <td class="mid">
              {#each task.standbys as { node, lag_bytes: lag } (node)}
                <p>node {node}, {lag === 0 ? 'caught up' : `${formatBytes(lag)} behind`}</p>
              {:else}none{/each}
            </td>
          {/if}
          <td class="mid">
            {#if task.stream_time === null}none{:else}<Time ms={task.stream_time} />{/if}
          </td>
        </tr>
      {/each}
    </tbody>
  </table>
</Scroller>

<style>
  div {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(220px, 1fr));
    gap: 20px 32px;
    margin-block: 8px;
  }
</style>
