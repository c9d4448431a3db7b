// An upgrade of the cluster, in words.

import { nameNodes } from './moves';

interface Levels {
  feature_level?: number;
  warning?: string;
  nodes: { id: number; feature_level?: number }[];
}

/** Which nodes still have the older version. Undefined if there is none, or if the levels may be out of date. */
export function describeUpgrade({ feature_level: level, warning, nodes }: Levels): string | undefined {
  const older = nodes.filter((node) => node.feature_level === level).map(({ id }) => id);
  if (warning || older.length === nodes.length) return undefined;
  return `The upgrade waits for ${nameNodes(older)}. Until then, each node can return to a version with feature level ${level}.`;
}
