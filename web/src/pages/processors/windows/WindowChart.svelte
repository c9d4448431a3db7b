<!-- @component Windows as basins, a row for each key, with late records below them and a line for stream time. -->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import { formatGroupKey, NULL_KEY } from '../../../records/payload';
  import { router } from '../../../state/router.svelte';
  import Basin from './Basin.svelte';
  import { levelField, type KeyRow, type WindowValue } from './rows';
  import { formatSpan, ticksBetween, type Timing } from './time';

  interface Props {
    rows: KeyRow[];
    timing: Timing;
    streamTime: number;
    selected?: WindowValue;
    /** Whether the processor keeps its late records. */
    hasLate: boolean;
    /**
     * Selects a window. `stepwise` is true for arrow keys, whose steps do not belong in the browser's
     * history.
     */
    onselect: (window: WindowValue, stepwise: boolean) => void;
    search: Snippet;
    /** The words for what a selected window shows besides its value, such as "its records". */
    details?: string;
  }
  let {
    rows,
    timing,
    streamTime,
    selected,
    hasLate,
    onselect,
    search,
    details = 'its records',
  }: Props = $props();
  const id = $props.id();

  const TOP = 24;
  const ROW = 35;
  const BASIN = 26;
  const COLUMN = 38;
  const CHARACTER = 7;
  const COLUMNS_MIN = 3;
  const SHORT = new Intl.NumberFormat('en-US', { notation: 'compact' });

  let width = $state(0);
  const all = $derived(rows.flatMap(({ windows }) => windows));
  const oldest = $derived(
    Math.min(...all.map(({ start }) => start)) - (timing.containsEnd ? timing.step : 0),
  );
  const newest = $derived(Math.max(...all.map(({ end }) => end)) + (timing.containsEnd ? timing.step : 0));
  const left = $derived(
    Math.min(width / 4, 20 + CHARACTER * Math.max(2, ...rows.map(({ key }) => formatGroupKey(key).length))),
  );
  const span = $derived(
    Math.max(
      COLUMNS_MIN,
      Math.min(Math.floor((width - left) / COLUMN), Math.ceil((newest - oldest) / timing.step)),
    ) * timing.step,
  );
  const to = $derived(Number(router.query('until')) || newest);
  const from = $derived(to - span);
  const bottom = $derived(TOP + rows.length * ROW);
  const boxes = $derived(rows.flatMap(layOut));
  const largest = $derived(Math.max(...boxes.map(({ window }) => Math.abs(window.level ?? 0))) || 1);
  const field = $derived(levelField(selected?.value ?? '')?.name);
  const closeTime = $derived(streamTime - timing.closeAfter);

  function xOf(time: number): number {
    return left + Math.max(0, Math.min(1, (time - from) / span)) * (width - left);
  }

  function layOut({ windows }: KeyRow, row: number) {
    return windows.flatMap((window, index) => {
      const start = timing.overlapping
        ? Math.max(window.end - timing.step, windows[index - 1]?.end ?? 0)
        : window.start;
      if (window.end <= from || start >= to) return [];
      return {
        window,
        x: xOf(start) + 2,
        y: TOP + row * ROW,
        width: Math.max(4, xOf(window.end) - xOf(start) - 4),
      };
    });
  }

  function showUntil(time: number, replace = false) {
    router.setQuery({ until: time < newest ? time : undefined }, { replace });
  }

  function onkeydown(event: KeyboardEvent) {
    const across = { ArrowLeft: -1, ArrowRight: 1 }[event.key] ?? 0;
    const down = { ArrowUp: -1, ArrowDown: 1 }[event.key] ?? 0;
    if (!selected || across + down === 0) return;
    event.preventDefault();
    const { key, end } = selected;
    const windows = rows[rows.findIndex((row) => row.key === key) + down]?.windows ?? [];
    const next = across
      ? windows[windows.indexOf(selected) + across]
      : windows.toSorted((a, b) => Math.abs(a.end - end) - Math.abs(b.end - end))[0];
    if (!next) return;
    if (next.end <= from || next.end > to) showUntil(next.end + timing.step, true);
    onselect(next, true);
  }
</script>

<div class="tools mid">
  <span>
    <svg width="11" height="11" aria-hidden="true"><Basin width={11} height={11} fill={0.6} open /></svg> open
  </span>
  <span>
    <svg width="11" height="11" aria-hidden="true">
      <Basin width={11} height={11} fill={0.6} open={false} />
    </svg> closed
  </span>
  {#if hasLate}<span>
      <svg width="11" height="3" aria-hidden="true"><path class="late" d="M0 0h11v3H0z" /></svg> late records
    </span>{/if}
  <span class="dim">
    {timing.overlapping ? 'Each window is drawn at its end.' : ''}
    {#if field}The numbers are the field “{field}”.{/if} Select a window for its exact value and {details}.
  </span>
  <div class="actions">
    {@render search()}
    <button class="btn" disabled={!(from > oldest)} onclick={() => showUntil(from)}>Earlier</button>
    <button class="btn" disabled={!(to < newest)} onclick={() => showUntil(to + span)}>Later</button>
  </div>
</div>

<div bind:clientWidth={width}>
  {#if width > 0 && all.length > 0}
    <svg
      class="chart"
      width="100%"
      viewBox="0 0 {width} {bottom + 22}"
      role="listbox"
      tabindex="0"
      aria-label="Windows by key and time"
      aria-activedescendant={boxes.some(({ window }) => window === selected) ? id : undefined}
      {onkeydown}
    >
      <g aria-hidden="true">
        {#each ticksBetween(from, to, (width - left) / 90) as { time, label } (time)}
          <path class="axis" d="M{xOf(time)} 4V{bottom}" />
          {#if xOf(time) + label.length * CHARACTER < width}<text
              class="t-dim t-small t-num"
              x={xOf(time) + 5}
              y="13"
            >
              {label}
            </text>{/if}
        {/each}
        {#if streamTime > from && streamTime <= to}
          <path class="a-line" d="M{xOf(streamTime)} 18V{bottom + 4}" />
          <text class="t-small now" x={xOf(streamTime)} y={bottom + 16} text-anchor="end">stream time</text>
        {/if}
        {#if !timing.waitsRealTime && timing.closeAfter > 0 && closeTime > from && closeTime <= to}
          <path class="l-wait" stroke-dasharray="3 3" d="M{xOf(closeTime)} 18V{bottom + 4}" />
          <text
            class="t-small t-wait"
            x={Math.min(xOf(closeTime), xOf(streamTime) - 76)}
            y={bottom + 16}
            text-anchor="end"
          >
            {xOf(closeTime) > 240 ? 'windows close here' : 'closing'}
          </text>
        {/if}
        {#each rows as { key, late }, row (key)}
          {const fits = $derived(Math.floor((left - 12) / CHARACTER))}
          {const name = $derived(formatGroupKey(key))}
          <text class="t-name" font-style={key === NULL_KEY ? 'italic' : undefined} y={TOP + row * ROW + 17}>
            <title>{name}</title>{name.length > fits ? `${name.slice(0, fits - 1)}…` : name}
          </text>
          <path
            class="late"
            d={late
              .filter(({ time }) => time >= from && time < to)
              .map(({ time }) => `M${xOf(time) - 1.5} ${TOP + row * ROW + BASIN + 3}h3v3h-3z`)
              .join('')}
          />
        {/each}
      </g>
      {#each boxes as box (`${box.window.start} ${box.window.key}`)}
        {const { window } = $derived(box)}
        {const label = $derived(window.level === undefined ? '' : SHORT.format(window.level))}
        <!-- svelte-ignore a11y_click_events_have_key_events, a11y_interactive_supports_focus (the list has the focus and the keys) -->
        <g
          id={window === selected ? id : undefined}
          role="option"
          aria-selected={window === selected}
          transform="translate({box.x} {box.y})"
          onclick={() => onselect(window, false)}
        >
          <title>
            {formatGroupKey(window.key)}, {formatSpan(window)}, {window.open ? 'open' : 'closed'}: {window.value?.slice(
              0,
              200,
            )}
          </title>
          <Basin
            width={box.width}
            height={BASIN}
            fill={Math.abs(window.level ?? 0) / largest}
            open={window.open}
          />
          {#if label.length * CHARACTER < box.width}<text
              class="t-small t-num value"
              x={box.width / 2}
              y="17"
              text-anchor="middle"
            >
              {label}
            </text>{/if}
          <rect class="frame" x="-2" y="-2" width={box.width + 4} height={BASIN + 4} rx="2" />
        </g>
      {/each}
    </svg>
  {/if}
</div>

<style>
  .tools {
    display: flex;
    flex-wrap: wrap;
    gap: 8px 24px;
    margin-bottom: 12px;
  }
  .tools span {
    display: flex;
    align-items: center;
    gap: 8px;
  }
  .actions {
    flex-wrap: nowrap;
    min-width: 0;
    margin-left: auto;
    color: var(--ink);
  }
  .chart {
    outline-offset: 6px;
  }
  .chart:focus:not(:focus-visible) {
    outline: none;
  }
  .late {
    fill: var(--wait-mark);
  }
  .now {
    fill: var(--water);
  }
  .value {
    fill: var(--ink);
  }
  .frame {
    fill: transparent;
    cursor: pointer;
  }
  .frame:hover {
    stroke: var(--ink-3);
  }
  [aria-selected='true'] .frame {
    stroke: var(--ink);
    stroke-width: 2;
  }
</style>
