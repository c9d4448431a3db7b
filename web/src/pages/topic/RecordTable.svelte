<!-- @component Thousands of records, of which only the visible rows are in the document. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { MediaQuery } from 'svelte/reactivity';
  import { scrollToShow, stepOfKey } from '../../components/grid';
  import PayloadText from '../../components/PayloadText.svelte';
  import { formatClock, formatDate, formatDateTime, formatUtc } from '../../format';
  import { keyOf, positionOf, type StoredRecord } from '../../records/payload';
  import { cellWidth, chooseColumns, fitColumns, SAMPLE_ROWS } from './columns';
  import ValueCells from './ValueCells.svelte';

  interface Props {
    rows: StoredRecord[];
    /** How many rows at the top have just arrived. */
    fresh: number;
    selected?: StoredRecord;
    filterText?: string;
    scrollTop: number;
    /** Selects a record. `replace` is true for steps with the arrow keys, which the Back button skips. */
    onselect: (record: StoredRecord, replace: boolean) => void;
    onspace: () => void;
  }
  let { rows, fresh, selected, filterText, scrollTop = $bindable(), onselect, onspace }: Props = $props();

  const HEAD_HEIGHT = 32;
  const EXTRA_ROWS = 4;
  const OTHERS_WIDTH_MIN = 140;

  const narrow = new MediaQuery('max-width: 760px');
  let viewport: HTMLElement;
  let width = $state(0);
  let height = $state(0);

  const rowHeight = $derived(narrow.current ? 40 : 28);
  const pageRows = $derived(Math.ceil(height / rowHeight));
  const first = $derived(Math.max(0, Math.floor(scrollTop / rowHeight) - EXTRA_ROWS));
  const visible = $derived(rows.slice(first, first + pageRows + 2 * EXTRA_ROWS));
  /**
   * Whether to reuse the row elements. When most rows change in each draw, changing their text is much
   * cheaper than replacing them.
   */
  const reuseRows = $derived(fresh > 8);

  const sampleSize = $derived(Math.min(rows.length, SAMPLE_ROWS));
  const sample = $derived(untrack(() => rows).slice(0, sampleSize));
  const candidates = $derived(chooseColumns(sample, filterText));
  const order = $derived(candidates.map(({ name }) => name));
  const withDate = $derived(
    width > 900 &&
      [rows[0], rows.at(-1)].some((row) => row && formatDate(row.timestamp) !== formatDate(Date.now())),
  );
  const timeWidth = $derived(withDate ? 156 : 78);
  const offsetWidth = $derived(cellWidth(Math.max(7, ...visible.map((row) => positionOf(row).length))));
  const keyWidth = $derived(
    cellWidth(Math.min(20, Math.max(6, ...sample.map(({ key }) => (key?.length ?? 0) + 2)))),
  );
  const columns = $derived(
    fitColumns(
      candidates,
      width - timeWidth - OTHERS_WIDTH_MIN - (narrow.current ? 0 : offsetWidth + keyWidth),
    ),
  );

  $effect(() => {
    if (scrollTop === 0) viewport.scrollTop = 0;
  });

  function onkeydown(event: KeyboardEvent) {
    const step = stepOfKey(event.key, pageRows);
    if (event.key === ' ') onspace();
    else if (step === undefined) return;
    else if (selected || !Number.isFinite(step)) select(rows.findIndex((row) => row === selected) + step);
    else select(Math.ceil(scrollTop / rowHeight));
    event.preventDefault();
  }

  function select(wanted: number) {
    const index = Math.max(0, Math.min(rows.length - 1, wanted));
    const record = rows[index];
    if (record) onselect(record, selected !== undefined);
    scrollToShow(viewport, index * rowHeight, rowHeight + HEAD_HEIGHT);
  }
</script>

<div
  class="viewport"
  bind:this={viewport}
  bind:clientWidth={width}
  bind:clientHeight={height}
  onscroll={() => (scrollTop = viewport.scrollTop)}
>
  <div style:height="{HEAD_HEIGHT + rows.length * rowHeight}px" style:padding-top="{first * rowHeight}px">
    <table
      role="grid"
      aria-label="Records"
      aria-rowcount={rows.length + 1}
      aria-activedescendant={selected && visible.includes(selected)
        ? `row-${rows.indexOf(selected)}`
        : undefined}
      tabindex="0"
      {onkeydown}
    >
      <thead>
        <tr aria-rowindex="1" style:height="{HEAD_HEIGHT}px">
          <th style:width="{timeWidth}px">Time</th>
          <th class="opt" style:width="{offsetWidth}px" title="partition:offset">Offset</th>
          <th class="opt" style:width="{keyWidth}px">Key</th>
          {#each columns as column (column.name)}
            <th class={['mono', { num: column.fraction !== undefined }]} style:width="{column.width}px">
              /{column.name}
            </th>
          {/each}
          <th>{columns.length ? 'Other fields' : 'Value'}</th>
        </tr>
      </thead>
      <tbody>
        {#each visible as record, slot (reuseRows ? slot : record)}
          {const index = $derived(first + slot)}
          <tr
            id="row-{index}"
            class={['pick', { fresh: !reuseRows && index < fresh }]}
            style:height="{rowHeight}px"
            aria-rowindex={index + 2}
            aria-selected={record === selected}
            onclick={() => onselect(record, false)}
          >
            <td class="digits mid" title={formatUtc(record.timestamp)}>
              {(withDate ? formatDateTime : formatClock)(record.timestamp)}
            </td>
            <td class="digits opt"><span class="partition dim">{record.partition}:</span>{record.offset}</td>
            <td class="opt"><PayloadText payload={keyOf(record)} limit={40} /></td>
            <ValueCells {record} {columns} {order} />
          </tr>
        {/each}
      </tbody>
    </table>
  </div>
</div>

<style>
  .viewport {
    height: max(400px, 100vh - 484px);
    overflow: hidden auto;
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
  th {
    position: sticky;
    top: 0;
    background: var(--sheet);
  }
  th.mono {
    font-size: 11px;
  }
  table :global(:where(td, th)) {
    height: auto;
    padding: 0 10px;
    overflow: hidden;
    text-overflow: ellipsis;
  }
  .digits {
    font-variant-numeric: tabular-nums;
  }
  .partition {
    margin-right: 2px;
  }
  [aria-selected='true'] {
    box-shadow: inset 3px 0 0 var(--water);
  }
  .fresh {
    animation: arrive 1.6s var(--ease);
  }
  @keyframes arrive {
    from {
      background: var(--water-fill);
    }
  }
</style>
