// The cluster, and what is wrong with the links, the disks and the clocks of its nodes.

import { formatBytes, formatDuration } from '../format';
import { api, unwrap, type Schemas } from './client';

export type Cluster = Schemas['Cluster'];

export function readCluster(): Promise<Cluster> {
  return unwrap(api.GET('/v1/cluster'));
}

/** The broken links between running nodes, each with a title and a reason. */
export function findBrokenLinks({ broken_links: links = [] }: Pick<Cluster, 'broken_links'>) {
  return links.map(({ from, to }) => ({
    title: `Node ${from} cannot call node ${to}`,
    reason: 'One of the two is out of service until the link works again. Repair the network.',
  }));
}

/** The nodes whose disk is in the given state, each with a title and a reason. */
export function findDisks({ nodes }: Cluster, state: 'low' | 'critical') {
  return nodes.flatMap(({ id, disk }) => {
    if (disk?.state !== state) return [];
    const remedy = 'Shorten the retention of topics, delete records, or enlarge the disk.';
    return {
      title: state === 'low' ? `The disk of node ${id} is nearly full` : `The disk of node ${id} is full`,
      reason: `${state === 'low' ? '' : 'The node rejects producers, and reads continue. '}${formatBytes(disk.free_bytes)} are free. ${remedy}`,
    };
  });
}

/**
 * Formats a clock skew, such as "2 h behind". It rounds to seconds, because the measurement has a small
 * error.
 */
export function formatSkew({ ahead_ms }: Schemas['ClockSkew']): string {
  return `${formatDuration(Math.round(Math.abs(ahead_ms) / 1000) * 1000)} ${ahead_ms > 0 ? 'ahead' : 'behind'}`;
}

/** The nodes whose clock is skewed against those of the voters, each with a title and a reason. */
export function findClocks({ nodes }: { nodes: Pick<Schemas['Node'], 'id' | 'clock_skew'>[] }) {
  return nodes.flatMap(({ id, clock_skew: skew }) => {
    if (!skew) return [];
    if (!skew.uses_majority_time)
      return {
        title: 'The clocks of the nodes differ',
        reason: `No majority of the voters agrees on the time, so node ${id} uses its own clock. Synchronize the clocks.`,
      };
    return {
      title: `The clock of node ${id} is ${formatSkew(skew)}`,
      reason: "The node uses the majority's time, and deletes nothing by age. Synchronize its clock.",
    };
  });
}
