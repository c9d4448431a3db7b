// Reads what the overview shows besides the samples: the objects of the broker, and which groups are stuck.

import type { Schemas } from '../../api/client';
import {
  listMirrors,
  listProcessors,
  listQueuesOrNone,
  type Mirror,
  type Processor,
  type Queue,
} from '../../api/lists';
import { addWebhookFailures } from '../../api/queues';
import { ifFound, readGroup } from '../../api/reads';
import {
  countOffsets,
  listReaders,
  summarizeTopics,
  whyUnavailable,
  type Reader,
  type Topic,
} from '../../api/topics';
import { isStuck } from '../groups/ladder';
import { reportOn } from '../groups/report';

export interface Inventory {
  /** The topics that are in trouble and the busiest topics, sorted by name. */
  topics: Topic[];
  /** The busiest topic that has records and is available. */
  busiest?: string;
  /** The totals over all topics, except internal ones. */
  totals: Schemas['TopicTotals'];
  mirrors: Mirror[];
  processors: Processor[];
  queues: Queue[];
  readers: Reader[];
  /** The consumer groups that were checked. */
  groups: Schemas['GroupDescription'][];
  stuck: { group: string; topic: string; partition: number; reason: string }[];
}

/**
 * The maximum number of groups to check with members, and again without members. Each check is a request, so
 * only the groups with the highest lag are checked.
 */
const CHECKED_GROUPS_MAX = 10;

export async function loadInventory(): Promise<Inventory> {
  const [summary, mirrors, processors, queues, allReaders] = await Promise.all([
    summarizeTopics({ sort: 'attention' }),
    listMirrors(),
    listProcessors(),
    listQueuesOrNone().then(addWebhookFailures),
    listReaders(),
  ]);
  const topics = summary.topics.toSorted((a, b) => (a.name < b.name ? -1 : 1));
  const readers = allReaders.filter(
    ({ topic, name }) => isUserTopic(summary, topic) && name !== `redrive.${topic}`,
  );
  const groupReaders = readers
    .filter(({ kind }) => kind === 'group')
    .sort((a, b) => (b.lag ?? 0) - (a.lag ?? 0));
  const [active, stopped] = await Promise.all([
    readFirstGroups(groupReaders.filter(({ members }) => members)),
    readFirstGroups(groupReaders.filter(({ members, lag }) => !members && lag)),
  ]);
  return {
    topics,
    busiest: summary.topics.find(
      ({ partitions }) => countOffsets(partitions) > 0 && !partitions.some(whyUnavailable),
    )?.name,
    totals: summary.totals,
    mirrors,
    processors,
    queues,
    readers,
    groups: [...active, ...stopped],
    stuck: await findStuckGroups(active),
  };
}

/**
 * Whether a topic that a reader or a processor uses is a user's topic. If the summary omits topics, only the
 * name can tell.
 */
export function isUserTopic({ topics, totals }: Schemas['TopicSummary'], topic: string): boolean {
  return (
    (totals.topics > topics.length && !topic.startsWith('__')) || topics.some(({ name }) => name === topic)
  );
}

async function readFirstGroups(readers: Reader[]): Promise<Inventory['groups']> {
  const names = [...new Set(readers.map(({ name }) => name))].slice(0, CHECKED_GROUPS_MAX);
  const groups = await Promise.all(names.map((group) => ifFound(readGroup(group))));
  return groups.filter((group) => group !== undefined);
}

async function findStuckGroups(groups: Inventory['groups']): Promise<Inventory['stuck']> {
  const reports = await reportOn(groups);
  return reports.flatMap(({ group: { group }, worst }) => {
    if (!worst?.cause || !isStuck(worst)) return [];
    const { topic, partition } = worst.position;
    const { id, title, detail } = worst.cause;
    const aboutMember = id === 'fetch' || id === 'commit';
    return { group, topic, partition, reason: `${aboutMember ? 'Its member ' : ''}${title}. ${detail}` };
  });
}
