<!-- @component The rows of a result, of which only the visible ones are in the document. A selected row is shown in full. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { scrollToShow, stepOfKey } from '../../components/grid';
  import ValueView from '../../components/ValueView.svelte';
  import { cellsOf, textOfRow, type Cell } from './cells';
  import { isNewestFirst, type Result, type Row } from './result';

  let { result, empty }: { result: Result; empty: string } = $props();

  const HEAD_HEIGHT = 44;
  const ROW_HEIGHT = 28;
  const EXTRA_ROWS = 4;
  const WIDTH_MAX = 420;
  const FRESH_MS = 500;

  let viewport: HTMLElement;
  let height = $state(0);
  let scrollTop = $state(0);
  let selectedId = $state<Row['id']>();
  /**
   * The width and alignment of each column, learned from the rows shown so far. A column only grows, so that
   * the table does not jump.
   */
  const looks: { width: number; isNumeric?: boolean }[] = [];
  const parsed = new WeakMap<Row, Cell[]>();
  let newest = 0;

  const { rows, columns } = $derived(result);
  const pageRows = $derived(Math.ceil(height / ROW_HEIGHT));
  const first = $derived(Math.max(0, Math.min(rows.length, Math.floor(scrollTop / ROW_HEIGHT)) - EXTRA_ROWS));
  const visible = $derived(
    rows.slice(first, first + pageRows + 2 * EXTRA_ROWS).map((row) => ({ row, cells: readCells(row) })),
  );
  const heads = $derived(columns.map((column, index) => ({ ...column, ...measure(column, index) })));
  const selected = $derived(selectedId === undefined ? -1 : rows.findIndex(({ id }) => id === selectedId));
  const selectedRow = $derived(rows[selected]);

  // New rows at the top must not move the rows that the user has scrolled to.
  $effect(() => {
    const id = rows[0]?.id;
    if (!isNewestFirst(result) || typeof id !== 'number') return;
    if (viewport.scrollTop > 0) scrollTop = viewport.scrollTop += (id - newest) * ROW_HEIGHT;
    newest = id;
  });

  function readCells(row: Row): Cell[] {
    const known = parsed.get(row);
    const cells = known?.length === columns.length ? known : cellsOf(row, columns);
    parsed.set(row, cells);
    return cells;
  }

  function measure({ name, type, key }: Result['columns'][number], index: number) {
    const values = visible.flatMap(({ cells }) => cells[index] ?? []).filter(({ kind }) => kind !== 'mark');
    const lengths = [name.length, type.length + (key ? 4 : 0), ...values.map(({ text }) => text.length)];
    const width = Math.max(looks[index]?.width ?? 0, Math.ceil(Math.max(...lengths) * 7.6) + 36);
    const isNumeric = looks[index]?.isNumeric ?? (values[0] && values[0].kind === 'number');
    return (looks[index] = { width: Math.min(WIDTH_MAX, width), isNumeric });
  }

  function onkeydown(event: KeyboardEvent) {
    const step = stepOfKey(event.key, pageRows - 2);
    if (event.key === 'Escape') selectedId = undefined;
    if (step === undefined) return;
    event.preventDefault();
    const wanted =
      selected >= 0 || !Number.isFinite(step) ? selected + step : Math.ceil(scrollTop / ROW_HEIGHT);
    const index = Math.max(0, Math.min(rows.length - 1, wanted));
    selectedId = rows[index]?.id;
    scrollToShow(viewport, index * ROW_HEIGHT, ROW_HEIGHT + HEAD_HEIGHT);
    // Below a chart, a part of the table can be outside the window.
    viewport.scrollIntoView({ block: 'nearest' });
  }

  /**
   * Highlights a cell only if its row has just arrived. A cell is created again when its value changes, but
   * also when it scrolls into view.
   */
  function markIfFresh(cell: HTMLElement, { arrivedAt = 0 }: Row) {
    if (Date.now() - arrivedAt < FRESH_MS) cell.classList.add('fresh');
  }
</script>

<div
  class="viewport sheet"
  bind:this={viewport}
  bind:clientHeight={height}
  onscroll={() => (scrollTop = viewport.scrollTop)}
>
  <div style:height="{HEAD_HEIGHT + rows.length * ROW_HEIGHT}px" style:padding-top="{first * ROW_HEIGHT}px">
    <table
      role="grid"
      aria-label="Result"
      aria-rowcount={rows.length + 1}
      aria-activedescendant={selected >= first && selected < first + visible.length
        ? `row-${selected}`
        : undefined}
      tabindex="0"
      {onkeydown}
    >
      <thead>
        <tr aria-rowindex="1" style:height="{HEAD_HEIGHT}px">
          {#each heads as { name, type, key, width, isNumeric }, index (index)}
            <th class={{ num: isNumeric }} style:width="min({width}px, 56vw)" title="{name} {type}">
              <b class="clip">{name}</b>
              <small class="clip">{type}{key ? ' KEY' : ''}</small>
            </th>
          {/each}
          <td aria-hidden="true"></td>
        </tr>
      </thead>
      <tbody>
        {#each visible as { row, cells }, slot (row.id)}
          <tr
            id="row-{first + slot}"
            class="pick"
            style:height="{ROW_HEIGHT}px"
            aria-rowindex={first + slot + 2}
            aria-selected={row.id === selectedId}
            onclick={() => (selectedId = row.id === selectedId ? undefined : row.id)}
          >
            {#each cells as { kind, text }, index (index)}
              {#key text}
                <td
                  class={{ num: heads[index]?.isNumeric }}
                  {@attach (cell) => untrack(() => markIfFresh(cell, row))}
                >
                  {#if kind === 'mark'}<i class="tag">{text}</i>{:else}{text}{/if}
                </td>
              {/key}
            {/each}
            <td aria-hidden="true"></td>
          </tr>
        {/each}
      </tbody>
    </table>
  </div>
  {#if rows.length === 0}<p class="dim">{empty}</p>{/if}
</div>
{#if selectedRow}
  <div class="sheet row" role="region" aria-label="Selected row">
    <ValueView payload={textOfRow(selectedRow)} />
  </div>
{/if}

<style>
  .viewport {
    max-height: max(360px, 100vh - 540px);
    overflow: auto;
    overflow-anchor: none;
  }
  .viewport:has(:focus-visible) {
    outline: 2px solid var(--water);
  }
  table {
    table-layout: fixed;
    border-collapse: separate;
    border-spacing: 0;
    outline: none;
  }
  td,
  th {
    height: auto;
    padding: 0 16px;
    overflow: hidden;
    text-overflow: ellipsis;
  }
  thead tr > * {
    position: sticky;
    top: 0;
    border-bottom: 1px solid var(--line);
    background: var(--sheet);
    line-height: 16px;
  }
  th > * {
    display: block;
  }
  b {
    color: var(--ink);
  }
  small {
    font: 10px/14px var(--mono);
  }
  i {
    font-style: normal;
  }
  p,
  .row {
    padding: 12px 16px;
  }
  [aria-selected='true'] {
    box-shadow: inset 3px 0 0 var(--water);
  }
  td:global(.fresh) {
    animation: arrive 1.6s var(--ease);
  }
  @keyframes arrive {
    from {
      background: var(--water-fill);
    }
  }
</style>
