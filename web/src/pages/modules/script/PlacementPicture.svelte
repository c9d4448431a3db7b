<!-- @component A bar for each partition with a line for today's load, and the heaviest keys. -->
<script lang="ts">
  import Figures from '../../../components/Figures.svelte';
  import Meter from '../../../components/Meter.svelte';
  import PayloadText from '../../../components/PayloadText.svelte';
  import Scroller from '../../../components/Scroller.svelte';
  import { formatCount, formatRate, formatSome, plural } from '../../../format';
  import Basin from '../../processors/windows/Basin.svelte';
  import { countKeys, type Placement } from './placement';

  let { placement }: { placement: Placement } = $props();

  const KEYS_MAX = 8;
  const GAP = 6;

  let width = $state(0);
  let selected = $state<number>();

  const { partitions, keys, records } = $derived(placement);
  const { moved, all } = $derived(countKeys(placement));
  const split = $derived(keys.filter(({ key, chosen }) => key !== null && chosen.length > 1).length);
  const fullest = $derived(Math.max(...partitions.map(({ chosen }) => chosen)));
  const fullestToday = $derived(Math.max(...partitions.map(({ today }) => today)));
  const top = $derived(Math.max(1, fullest, fullestToday) * 1.08);
  // The measured width is rounded.
  const barWidth = $derived(
    Math.max(28, Math.min(96, Math.floor((width - 1 + GAP) / partitions.length) - GAP)),
  );
  const height = $derived((barWidth + GAP) * partitions.length > width + GAP ? 48 : 132);
  const title = $derived(placement.hasRepeatedKeys ? 'Busiest keys' : 'Sample keys');
  const heaviest = $derived(
    keys.filter(({ chosen }) => selected === undefined || chosen.includes(selected)).slice(0, KEYS_MAX),
  );

  function share(count: number): string {
    return `${formatRate((100 * count) / Math.max(1, records))} %`;
  }
</script>

<Figures
  figures={[
    ['Keys that move', formatCount(moved), `of ${formatCount(all)}`],
    ['Fullest partition', share(fullest), `today ${share(fullestToday)}`],
    ['Keys in several partitions', formatCount(split), split > 0 ? 'lose their order' : ''],
  ]}
/>

<div>
  <div class="head">
    <h2>Records by partition</h2>
    <span class="end legend mid">
      <svg width="11" height="11" aria-hidden="true"><Basin width={11} height={11} fill={0.6} open /></svg>
      with the script
      <svg class="second" width="14" height="2" aria-hidden="true"><path class="today" d="M0 1h14" /></svg> today
    </span>
  </div>
  <div class="bars" role="group" aria-label="Partitions" style:gap="12px {GAP}px" bind:clientWidth={width}>
    {#each partitions as { partition, today, chosen } (partition)}
      {const label = $derived(`Partition ${partition}: ${share(chosen)}, today ${share(today)}`)}
      <button
        title={label}
        aria-label={label}
        aria-pressed={partition === selected}
        style:width="{barWidth}px"
        onclick={() => (selected = partition === selected ? undefined : partition)}
      >
        <span class="partition dim num">{partition}</span>
        {#if barWidth >= 36}<span class={['num', { dim: chosen === 0 }]}>{share(chosen)}</span>{/if}
        <svg width={barWidth} {height} aria-hidden="true">
          <Basin width={barWidth} {height} fill={chosen / top} open />
          <path class="today" d="M0 {height * (1 - today / top)}h{barWidth}" />
        </svg>
      </button>
    {/each}
  </div>
  <p class="dim">
    Select a partition for its keys.
    {#if placement.isEstimate}The shares are estimates: each record also counts for the unread ones of its
      partition.{/if}
  </p>
</div>

<div>
  <div class="head">
    <h2>{title}{selected === undefined ? '' : ` of partition ${selected}`}</h2>
    {#if !placement.hasRepeatedKeys}<span class="dim">No key occurs twice in the sample.</span>{/if}
  </div>
  <Scroller label={title}>
    <table>
      <thead>
        <tr>
          <th>Key</th>{#if placement.hasRepeatedKeys}<th class="load" colspan="2">Records</th>{/if}<th>
            Partition
          </th>
        </tr>
      </thead>
      <tbody>
        {#each heaviest as { key, records, today, chosen, moves }, index (index)}
          <tr>
            <td class="clip"><PayloadText payload={key} /></td>
            {#if placement.hasRepeatedKeys}<td>
                <Meter value={records} inner={records} max={keys[0]?.records ?? 0} />
              </td>
              <td title={plural(Math.round(records), 'record')}>{share(records)}</td>{/if}
            <td class="clip">
              {#if moves}<span class="dim">{formatSome(today.map(String))} →</span>{/if}
              <b class={{ change: moves }}>{formatSome(chosen.map(String))}</b>
              {#if !moves}<span class="dim">as today</span>{/if}
            </td>
          </tr>
        {:else}
          <tr><td class="dim" colspan="4">The script puts no record here.</td></tr>
        {/each}
      </tbody>
    </table>
  </Scroller>
</div>

<style>
  .legend {
    display: flex;
    align-items: center;
    gap: 8px;
  }
  .second {
    margin-left: 12px;
  }
  .bars {
    display: flex;
    flex-wrap: wrap;
    margin-bottom: 4px;
  }
  button {
    display: grid;
    gap: 2px;
    padding: 0;
    border: 0;
    border-radius: 3px;
    background: none;
    font-size: 11px;
    white-space: nowrap;
  }
  /* It is below the bar, but first in the text, as in the button's label. */
  .partition {
    order: 1;
  }
  button:hover,
  [aria-pressed='true'] {
    background: var(--sunk);
    box-shadow: 0 0 0 3px var(--sunk);
  }
  .today {
    stroke: var(--ink);
    stroke-width: 1.5;
    stroke-dasharray: 4 2;
  }
  table {
    table-layout: fixed;
  }
  td {
    height: 32px;
  }
  .load {
    width: 40%;
  }
</style>
