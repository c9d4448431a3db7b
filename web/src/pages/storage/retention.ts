// How long the records of a topic stay on the disks, in words.

import { hasTier } from '../../api/store';
import type { Topic } from '../../api/topics';
import { formatBytes, formatDuration } from '../../format';

/** Describes the local retention of a topic: "1 h", "1 h, up to 2 GiB a partition" or "everything". */
export function describeLocalRetention(topic: Topic): string {
  const config = topic.effective_config;
  if (!config['cleanup.policy'].includes('delete')) return 'everything';
  const isLocal = hasTier(topic) && !config['remote.log.copy.disable'];
  const ms = lowestLimit(config['retention.ms'], isLocal ? config['local.retention.ms'] : -1);
  const bytes = lowestLimit(config['retention.bytes'], isLocal ? config['local.retention.bytes'] : -1);
  if (ms === 0 || bytes === 0) return 'the newest segment';
  const limits = [ms && formatDuration(ms), bytes && `up to ${formatBytes(bytes)} a partition`];
  return limits.filter(Boolean).join(', ') || 'everything';
}

/** The lowest limit among the settings. A negative setting imposes no limit of its own. */
function lowestLimit(...settings: number[]): number | undefined {
  const limits = settings.filter((limit) => limit >= 0);
  return limits.length > 0 ? Math.min(...limits) : undefined;
}
