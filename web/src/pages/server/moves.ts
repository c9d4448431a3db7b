// Moves of partitions, in words.

import type { Schemas } from '../../api/client';
import { formatList } from '../../format';

/**
 * Describes a move, such as "from node 1 to node 4". The first replica of a partition is its preferred
 * leader.
 */
export function describeMove({ from, to }: Pick<Schemas['PartitionMove'], 'from' | 'to'>): string {
  const removed = from.filter((node) => !to.includes(node));
  const added = to.filter((node) => !from.includes(node));
  if (added.length > 0)
    return `${removed.length > 0 ? `from ${nameNodes(removed)}` : 'a copy'} to ${nameNodes(added)}`;
  return removed.length > 0 ? `off ${nameNodes(removed)}` : `the leader to node ${to[0]}`;
}

/** Names nodes in a sentence: "node 1", or "nodes 2 and 3". */
export function nameNodes(nodes: number[]): string {
  return `${nodes.length > 1 ? 'nodes' : 'node'} ${formatList(nodes.map(String))}`;
}
