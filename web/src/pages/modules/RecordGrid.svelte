<!-- @component One square for each input of a dry run, coloured by its result and its outputs. Differences are drawn larger. -->
<script lang="ts">
  import { formatCount } from '../../format';
  import { groupCells, type Cell, type CellGroup } from './comparison';

  interface Props {
    cells: Cell[];
    selected: number;
    noun: string;
    comparing: boolean;
    /**
     * Selects a cell. `stepwise` is true for arrow keys, whose steps do not belong in the browser's history.
     */
    onselect: (index: number, stepwise: boolean) => void;
  }
  let { cells, selected, noun, comparing, onselect }: Props = $props();

  const SCALES = { added: 0.86, removed: 0.74, failed: 0.9, changed: 0.72, passed: 0.72, dropped: 0.26 };
  const TARGET_HEIGHT = 130;
  /** The series colours for outputs: those that cannot be mistaken for a status colour. */
  const OUTPUT_COLOURS = [6, 4, 5, 7, 8];

  let width = $state(0);
  const labels = $derived({
    added: 'newly passed',
    removed: 'newly dropped',
    failed: 'rejected or failed',
    changed: comparing ? 'output changed' : 'changed',
    passed: comparing ? 'passed as before' : 'passed',
    dropped: comparing ? 'dropped as before' : 'dropped',
  });
  const pitch = $derived(
    Math.max(5, Math.min(24, Math.floor(Math.sqrt((width * TARGET_HEIGHT) / cells.length)))),
  );
  const columns = $derived(Math.max(1, Math.floor(width / pitch)));
  const groups = $derived(groupCells(cells));
  const currentGroup = $derived(groups.find(({ indexes }) => indexes.includes(selected)));
  const current = $derived(cells[selected]);

  function square(index: number, scale: number): string {
    const size = Math.round(pitch * scale);
    const inset = (pitch - size) / 2;
    return `M${(index % columns) * pitch + inset} ${Math.floor(index / columns) * pitch + inset}h${size}v${size}h${-size}z`;
  }

  function labelOf({ kind, outputs }: CellGroup): string {
    if (outputs) return `to ${outputs}`;
    return kind === 'changed' && groups.some(({ outputs }) => outputs) ? 'to the sink' : labels[kind];
  }

  function colourOf(group: CellGroup): string | undefined {
    const position = groups.filter(({ outputs }) => outputs).indexOf(group);
    return position < 0 ? undefined : `var(--series-${OUTPUT_COLOURS[position % OUTPUT_COLOURS.length]})`;
  }

  function selectNext({ indexes }: CellGroup) {
    onselect(indexes.find((index) => index > selected) ?? indexes[0] ?? 0, false);
  }

  function onclick({ offsetX, offsetY }: MouseEvent) {
    const index = Math.floor(offsetY / pitch) * columns + Math.min(columns - 1, Math.floor(offsetX / pitch));
    if (cells[index]) onselect(index, false);
  }

  function onkeydown(event: KeyboardEvent) {
    const step = {
      ArrowLeft: -1,
      ArrowRight: 1,
      ArrowUp: -columns,
      ArrowDown: columns,
      Home: -Infinity,
      End: Infinity,
    }[event.key];
    if (step === undefined) return;
    event.preventDefault();
    onselect(Math.max(0, Math.min(cells.length - 1, selected + step)), true);
  }
</script>

<div>
  <div class="legend">
    {#each groups as group (group.kind + group.outputs)}
      <button title="Show the next one" onclick={() => selectNext(group)}>
        <svg width="10" height="10" aria-hidden="true">
          <path class={group.kind} style:fill={colourOf(group)} d="M1 1h8v8H1z" />
        </svg>
        <b class="num">{formatCount(group.indexes.length)}</b>
        <span class="mid">{labelOf(group)}</span>
      </button>
    {/each}
  </div>
  <div
    class="grid"
    role="slider"
    tabindex="0"
    aria-label="Selected {noun}"
    aria-valuemin={0}
    aria-valuemax={cells.length - 1}
    aria-valuenow={selected}
    aria-valuetext={current && currentGroup && `${current.label}: ${labelOf(currentGroup)}`}
    bind:clientWidth={width}
    {onclick}
    {onkeydown}
  >
    {#if width > 0}
      <svg width="100%" height={Math.ceil(cells.length / columns) * pitch} aria-hidden="true">
        {#each groups as group (group.kind + group.outputs)}<path
            class={group.kind}
            style:fill={colourOf(group)}
            d={group.indexes.map((index) => square(index, SCALES[group.kind])).join('')}
          />{/each}
        <path class="selected" d={square(selected, 1 + 5 / pitch)} />
      </svg>
    {/if}
  </div>
  <p class="dim">
    Each square is one {noun}{noun === 'record' ? ', by partition and offset' : ''}. Click one, or use the
    arrow keys.
  </p>
</div>

<style>
  .legend {
    display: flex;
    flex-wrap: wrap;
    gap: 0 24px;
  }
  button {
    display: flex;
    align-items: center;
    gap: 8px;
    min-height: var(--control-small);
    padding: 0;
    border: 0;
    background: none;
  }
  button:hover span {
    color: var(--ink);
    text-decoration: underline;
    text-underline-offset: 3px;
  }
  .grid {
    margin: 12px 0 8px;
    cursor: crosshair;
    outline-offset: 5px;
  }
  svg {
    pointer-events: none;
  }
  .added {
    fill: var(--water);
  }
  .removed {
    fill: var(--sheet);
    stroke: var(--fail-mark);
    stroke-width: 2;
  }
  .failed {
    fill: var(--fail-mark);
  }
  .changed {
    fill: var(--change);
    opacity: 0.75;
  }
  .passed {
    fill: var(--water-2);
    opacity: 0.62;
  }
  .dropped {
    fill: var(--line-2);
    opacity: 0.6;
  }
  .selected {
    fill: none;
    stroke: var(--ink);
    stroke-width: 1.5;
    stroke-linejoin: round;
  }
</style>
