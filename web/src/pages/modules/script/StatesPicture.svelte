<!-- @component The state and the timer of each key in a dry run, the records that it writes, and a clock that the user moves on. -->
<script lang="ts">
  import type { Schemas } from '../../../api/client';
  import PageButtons from '../../../components/PageButtons.svelte';
  import PayloadText from '../../../components/PayloadText.svelte';
  import Scroller from '../../../components/Scroller.svelte';
  import Time from '../../../components/Time.svelte';
  import { formatDateTime, formatDuration, plural } from '../../../format';
  import { keyOf, valueOf } from '../../../records/payload';
  import { router } from '../../../state/router.svelte';
  import KeyTable from '../../processors/KeyTable.svelte';
  import { timersOf } from './runs';

  interface Props {
    atEnd: Schemas['ProcessorDryRun'];
    later?: Schemas['ProcessorDryRun'];
    clock?: number;
  }
  let { atEnd, later, clock }: Props = $props();

  const PAGE_SIZE = 6;
  const STEPS_MS = [60_000, 3_600_000, 86_400_000];
  /** The number of positions that a timer can have on the timeline. */
  const PLACES = 400;

  let keyPage = $state(0);
  let rowPage = $state(0);

  const run = $derived((clock === undefined ? undefined : later) ?? atEnd);
  const start = $derived(atEnd.stream_time ?? 0);
  /**
   * The selected stream time. It comes from the URL, so that a second click counts before the results of the
   * first one arrive.
   */
  const time = $derived(Math.max(start, Number(router.query('clock') ?? start)));
  const pending = $derived(timersOf(run));
  const timers = $derived([...timersOf(atEnd), ...pending]);
  const end = $derived(timers.reduce((latest, timer) => Math.max(latest, timer), Math.max(time, start + 1)));
  const next = $derived(pending.find((timer) => timer > time));
  const keys = $derived(run.state?.toSorted((a, b) => (a.timer ?? end + 1) - (b.timer ?? end + 1)) ?? []);
  const rows = $derived(run.rows.toReversed());
  const hasOutputs = $derived(rows.some(({ topic }) => topic !== rows[0]?.topic));

  function moveTo(clock: number) {
    router.setQuery({ clock: clock > start ? clock : undefined }, { replace: true });
  }

  function marks(times: number[]): string {
    const places = new Set(
      times.map((timer) => Math.round((PLACES * Math.max(0, timer - start)) / (end - start))),
    );
    return [...places].map((x) => `M${x} 0v14`).join('');
  }
</script>

<div class="sheet stack" role="group" aria-label="Stream time">
  <p>
    <b class="num">{formatDateTime(time)}</b>
    <span class="mid">
      is the stream time, {time > start ? `${formatDuration(time - start)} after` : 'at'} the last record.
    </span>
    <span class="mid">{plural(pending.length, 'timer waits', 'timers wait')}.</span>
  </p>
  <div>
    <svg viewBox="0 0 {PLACES} 14" preserveAspectRatio="none" aria-hidden="true">
      <path class="fired" d={marks(timers.filter((timer) => timer <= time))} />
      <path class="pending" d={marks(timers.filter((timer) => timer > time))} />
    </svg>
    <input
      type="range"
      aria-label="Move the time"
      aria-valuetext={formatDateTime(time)}
      max={PLACES}
      disabled={end <= start + 1}
      value={(PLACES * (time - start)) / (end - start)}
      onchange={(event) =>
        moveTo(start + Math.ceil(((end - start) * event.currentTarget.valueAsNumber) / PLACES))}
    />
  </div>
  <div class="actions">
    <button class="btn small" disabled={next === undefined} onclick={() => moveTo(next ?? time)}>
      To the next timer
    </button>
    {#each STEPS_MS as step (step)}
      <button class="btn small" onclick={() => moveTo(time + step)}>+ {formatDuration(step)}</button>
    {/each}
    <button class="btn small" disabled={time === start} onclick={() => moveTo(start)}>
      Back to the last record
    </button>
  </div>
</div>

<div>
  <div class="head">
    <h2>Keys</h2>
    {#if keys.length > 0}<span class="dim">the next timer first</span>{/if}
  </div>
  {#if keys.length > 0}
    <KeyTable entries={keys.slice(keyPage * PAGE_SIZE, (keyPage + 1) * PAGE_SIZE)} />
    <PageButtons bind:page={keyPage} size={PAGE_SIZE} total={keys.length} what="keys" />
  {:else}
    <p class="dim">
      {run.state ? 'No key has a state or a timer.' : 'A dry run that ends early has no keys.'}
    </p>
  {/if}
</div>

<div>
  <div class="head">
    <h2>Written records</h2>
    {#if rows.length > 0}<span class="dim">the newest first</span>{/if}
  </div>
  {#if rows.length > 0}
    <Scroller label="Written records">
      <table>
        <thead><tr><th>Key</th><th class="value">Value</th><th class="time">Time</th></tr></thead>
        <tbody>
          {#each rows.slice(rowPage * PAGE_SIZE, (rowPage + 1) * PAGE_SIZE) as row (row)}
            <tr>
              <td class="clip"><PayloadText payload={keyOf(row)} /></td>
              <td class="prose">
                {#if hasOutputs}<span class="tag">{row.topic}</span>{/if}
                <PayloadText payload={valueOf(row)} />
              </td>
              <td class="clip"><Time ms={row.timestamp} /></td>
            </tr>
          {/each}
        </tbody>
      </table>
    </Scroller>
    <PageButtons bind:page={rowPage} size={PAGE_SIZE} total={rows.length} what="records" />
  {:else}
    <p class="dim">The script has written nothing up to this time.</p>
  {/if}
</div>

<style>
  .sheet {
    gap: 8px;
    padding: 12px 16px 16px;
  }
  svg {
    width: calc(100% - 16px);
    height: 14px;
    margin-inline: 8px;
  }
  path {
    stroke-width: 1.5;
    vector-effect: non-scaling-stroke;
  }
  .fired {
    stroke: var(--line-2);
  }
  .pending {
    stroke: var(--wait-mark);
  }
  input {
    display: block;
    width: 100%;
    min-height: 24px;
    margin: 0;
    padding: 0;
    border: 0;
    background: none;
    accent-color: var(--water);
  }
  table {
    table-layout: fixed;
  }
  .value {
    width: 40%;
  }
  .time {
    width: 168px;
  }
</style>
