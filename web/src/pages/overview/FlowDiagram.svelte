<!-- @component The flow of records from mirrors and topics through processors to readers. -->
<script lang="ts">
  import Channel from '../../components/Channel.svelte';
  import { channelWidth } from '../../components/shapes';
  import FlowShape, { shorten, TOPIC_WIDTH } from './FlowShape.svelte';
  import { namesAt, type FlowEdge, type PlacedNode } from './layout';

  let { nodes, edges, available }: { nodes: PlacedNode[]; edges: FlowEdge[]; available: number } = $props();

  const ROW_HEIGHT = 70;
  const INLET_WIDTH = 40;
  const MIRROR_WIDTH = 190;
  const MIRROR_CENTER = 56;
  const LABEL_WIDTH = 160;
  const CHANNEL_LENGTH_MIN = 120;
  const BEND_LENGTH = 130;

  /**
   * The column of all readers, which is the last. Topics are in the even columns, and processors in the odd
   * ones.
   */
  const lastColumn = $derived(
    Math.max(0, ...nodes.filter(({ kind }) => kind !== 'reader').map(({ column }) => column)) + 1,
  );
  const margin = $derived(nodes.some(({ kind }) => kind === 'mirror') ? MIRROR_WIDTH : INLET_WIDTH);
  const fixedWidth = $derived(margin + Math.ceil(lastColumn / 2) * TOPIC_WIDTH + LABEL_WIDTH);
  const channelLength = $derived(
    Math.max(CHANNEL_LENGTH_MIN, Math.floor((available - fixedWidth) / lastColumn)),
  );
  const rateMax = $derived(Math.max(...[...nodes, ...edges].map(({ rate }) => rate ?? 0)));

  function left(node: PlacedNode): number {
    if (node.kind === 'mirror') return MIRROR_CENTER;
    const column = node.kind === 'reader' ? lastColumn : node.column;
    return margin + Math.ceil(column / 2) * TOPIC_WIDTH + column * channelLength;
  }

  function middle(node: PlacedNode): number {
    return (node.row + 0.5) * ROW_HEIGHT;
  }

  function route(edge: FlowEdge): string {
    const from = nodes.find(({ id }) => id === edge.from);
    const to = nodes.find(({ id }) => id === edge.to);
    if (!from || !to) return '';
    const isTopic = from.kind === 'topic';
    const [x1, y1] = [
      left(from) + (isTopic ? TOPIC_WIDTH : 0),
      middle(from) + (isTopic ? 9 * Math.sign(to.row - from.row) : 0),
    ];
    const [x2, y2] = [left(to), middle(to)];
    // The edge that closes a cycle returns between two rows.
    if (x2 < x1) return `M${x1} ${y1}h30V${y2 - 32}H${x2 - 20}V${y2}H${x2}`;
    // The row of a child is free, so the channel bends early. A second input stays in its own row as long as it can.
    const bend = Math.min(BEND_LENGTH, x2 - x1 - 20);
    const x = to.parent === from.id && isTopic ? x1 : x2 - bend;
    return `M${x1} ${y1}H${x}C${x + bend / 2} ${y1} ${x + bend / 2} ${y2} ${x + bend} ${y2}H${x2}`;
  }
</script>

<div class="wide">
  <svg
    width={fixedWidth + lastColumn * channelLength}
    height={Math.max(...nodes.map(middle)) + 50}
    role="group"
    aria-label="Data flow"
  >
    {#each edges as edge, index (index)}
      {#if edge.spillway}<path class="l-wait" stroke-dasharray="3 3" d={route(edge)} />{:else}<Channel
          d={route(edge)}
          rate={edge.rate}
          {rateMax}
        />{/if}
    {/each}
    {#each nodes as node (node.id)}
      <g transform="translate({left(node)} {middle(node)})">
        {#if node.column === 0 && !node.parent?.startsWith('mirror/')}<Channel
            d="M{-INLET_WIDTH} 0H0"
            rate={node.rate ?? 0}
            {rateMax}
          />{/if}
        {#if node.kind === 'topic'}
          <text class="t-small halo" x="-8" y="22" text-anchor="end">
            {shorten(namesAt(edges, node.id, 'to'), 16)}
          </text>
          <text class="t-small halo" x={TOPIC_WIDTH + 8} y="22">
            {shorten(namesAt(edges, node.id, 'from'), 16)}
          </text>
        {/if}
        <FlowShape
          {node}
          bank={channelWidth(edges.find(({ to }) => to === node.id)?.rate ?? 0, rateMax) / 2 + 1}
        />
      </g>
    {/each}
  </svg>
</div>
