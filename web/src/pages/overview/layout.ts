// Places the nodes of the flow diagram. Records flow from left to right, and every end of the flow has its own row.

export interface FlowNode {
  id: string;
  kind: 'mirror' | 'topic' | 'processor' | 'reader';
  name: string;
  href: string;
  note: string;
  /** The records per second that the node receives; absent if the broker does not measure them. */
  rate?: number;
  trouble?: 'wait' | 'fail';
}

export interface FlowEdge {
  from: string;
  to: string;
  rate: number;
  /** The name of a source or an output. */
  name?: string;
  /** Whether the edge carries dead letters or late records. */
  spillway?: boolean;
}

export interface Flow {
  nodes: FlowNode[];
  edges: FlowEdge[];
}

export interface PlacedNode extends FlowNode {
  /** The length of the longest path to the node, without cycles. Mirrors are before the first column. */
  column: number;
  row: number;
  /** The node beside which this node was placed. */
  parent?: string;
}

const FIRST_COLUMNS = { mirror: -1, topic: 0, processor: 1, reader: 1 };

/**
 * The highest rate so far of each node that has been busy or in trouble, in the order in which the nodes became so. The
 * layout follows this history instead of the current rates, so rows do not move when a rate fluctuates.
 */
export type Activity = ReadonlyMap<string, number>;

/** Adds the current rates to the history, and forgets deleted nodes. Of the newly active nodes, the busiest is first. */
export function recordActivity(before: Activity, nodes: FlowNode[]): Activity {
  const ids = new Set(nodes.map(({ id }) => id));
  const after = new Map([...before].filter(([id]) => ids.has(id)));
  for (const { id, rate = 0, trouble } of sortByImportance(nodes, ({ rate }) => rate)) {
    if (rate > 0 || trouble) after.set(id, Math.max(rate, after.get(id) ?? 0));
  }
  return after;
}

/** Keeps the nodes in trouble and then the busiest ones, each with the topics that it reads, or with its mirror. */
export function limitFlow({ nodes, edges }: Flow, nodesMax: number, activity: Activity): Flow {
  const kept = new Set<string>();
  for (const node of sortByImportance(sortLinkedFirst(nodes, edges), ({ id }) => activity.get(id))) {
    if (kept.size === nodesMax) break;
    const inputs = edges.filter(({ to }) => to === node.id).map(({ from }) => from);
    const sources = node.kind === 'topic' ? inputs.filter((id) => id.startsWith('mirror/')) : inputs;
    const added = [node.id, ...sources].filter((id) => !kept.has(id));
    if (kept.size + added.length <= nodesMax) added.forEach((id) => kept.add(id));
  }
  return {
    nodes: nodes.filter(({ id }) => kept.has(id)),
    edges: edges.filter(({ from, to }) => kept.has(from) && kept.has(to)),
  };
}

/** Returns the nodes in depth-first order, which is also their order as a list. Active pipelines come first, and idle topics without edges last. */
export function placeNodes({ nodes, edges }: Flow, activity: Activity): PlacedNode[] {
  const placed = new Map<string, PlacedNode>();
  const upstreamFirst: PlacedNode[] = [];
  let rows = 0;

  function visit(node: FlowNode, parent?: string): number[] {
    if (placed.has(node.id)) return [];
    const entry = { ...node, parent, column: 0, row: 0 };
    placed.set(node.id, entry);
    const childRows = nodes
      .filter(({ id }) => isLinked(edges, node.id, id))
      .flatMap((child) => visit(child, node.id));
    // A processor is in line with its first output; a topic or a mirror is in the middle of what it feeds.
    const first = childRows[0] ?? rows++;
    entry.row = node.kind === 'processor' ? first : (first + (childRows.at(-1) ?? first)) / 2;
    upstreamFirst.unshift(entry);
    return [entry.row];
  }

  for (const first of [...activity.keys(), ...sortLinkedFirst(nodes, edges).map(({ id }) => id)]) {
    if (placed.has(first)) continue;
    const connected = findConnected(edges, first);
    const pipeline = nodes.filter(({ id }) => connected.has(id));
    const sources = pipeline.filter(({ id }) => !edges.some(({ to }) => to === id));
    // A cycle has no node without input, so all nodes follow the sources.
    for (const node of [...sources, ...pipeline]) visit(node);
  }
  for (const [index, node] of upstreamFirst.entries()) {
    const inputs = upstreamFirst.slice(0, index).filter(({ id }) => isLinked(edges, id, node.id));
    node.column = Math.max(FIRST_COLUMNS[node.kind], ...inputs.map(({ column }) => column + 1));
  }
  return [...placed.values()];
}

/**
 * The names that processors give a topic: as an output on the edges `to` it, and as a source on the edges
 * `from` it.
 */
export function namesAt(edges: FlowEdge[], topic: string, ...ends: ('from' | 'to')[]): string {
  const own = edges.filter((edge) => ends.some((end) => edge[end] === topic));
  return [...new Set(own.flatMap(({ name }) => name ?? []))].join(', ');
}

function isLinked(edges: FlowEdge[], from: string, to: string): boolean {
  return edges.some((edge) => edge.from === from && edge.to === to);
}

/** The ids of a node and of all nodes that edges connect it to, in either direction. */
function findConnected(edges: FlowEdge[], first: string): Set<string> {
  const connected = new Set([first]);
  for (const id of connected) {
    for (const { from, to } of edges) {
      if (from === id || to === id) connected.add(from).add(to);
    }
  }
  return connected;
}

function sortLinkedFirst(nodes: FlowNode[], edges: FlowEdge[]): FlowNode[] {
  const linked = new Set(edges.flatMap(({ from, to }) => [from, to]));
  return nodes.toSorted((a, b) => Number(linked.has(b.id)) - Number(linked.has(a.id)));
}

function sortByImportance(nodes: FlowNode[], rateOf: (node: FlowNode) => number | undefined): FlowNode[] {
  return nodes.toSorted(
    (a, b) => Number(Boolean(b.trouble)) - Number(Boolean(a.trouble)) || (rateOf(b) ?? 0) - (rateOf(a) ?? 0),
  );
}
