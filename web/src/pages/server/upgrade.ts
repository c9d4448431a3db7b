// An upgrade of the cluster, in words.

import { nameNodes } from './moves';

interface Levels {
  feature_level: number;
  warning?: string;
  nodes: { id: number; feature_level: number; pending_level?: number }[];
}

/**
 * Describes what an upgrade waits for. `undefined` if there is no upgrade, or if the feature levels may be
 * out of date.
 */
export function describeUpgrade({ feature_level: level, warning, nodes }: Levels): string | undefined {
  const older = nodes
    .filter((node) => (node.pending_level ?? node.feature_level) === level)
    .map(({ id }) => id);
  if (warning || older.length === nodes.length) return undefined;
  const awaited = older.length > 0 ? nameNodes(older) : 'the command “levada cluster finalize”';
  return `The upgrade waits for ${awaited}. Until then, each node can return to a version with feature level ${level}.`;
}
