// The sentence that answers "is everything all right?". It names the worst problem.

import { findBrokenLinks, findClocks, findDisks, type Cluster } from '../../api/cluster';
import { faultOf, isStopped, type Store } from '../../api/store';
import { whyUnavailable } from '../../api/topics';
import { describeForecast, findUrgent } from '../../forecast';
import { plural } from '../../format';
import { href } from '../../links';
import { statusOf as mirrorStatusOf } from '../mirrors/mirror';
import { causesOf, nextStage } from '../processors/stages';
import { statusOf, whyWaiting } from '../queues/queue';
import type { Inventory } from './inventory';

export interface Summary {
  title: string;
  reason: string;
  /** The page that explains the problem. */
  href?: string;
  /** The text of the link to `href`, if it is not "See why". */
  linkText?: string;
}

export function summarize(inventory: Inventory, store?: Store, cluster?: Cluster): Summary {
  const { topics, totals, processors, queues, readers } = inventory;
  const [worst, ...others] = findProblems(inventory, store, cluster);
  if (worst) {
    const listed = topics.filter(({ partitions }) => partitions.some(whyUnavailable));
    const more = others.length + totals.unavailable_topics - listed.length;
    const rest = more
      ? `${plural(more, 'more problem needs', 'more problems need')} attention.`
      : 'Everything else is running.';
    return { ...worst, title: `${worst.title}. ${rest}` };
  }
  const groups = new Set(readers.filter(({ kind }) => kind === 'group').map(({ name }) => name));
  return {
    ...linkToWarnings(inventory),
    title: 'Everything is running',
    reason: `The broker has ${plural(totals.topics, 'topic')}, ${plural(processors.length, 'processor')}, ${plural(queues.length, 'queue')} and ${plural(groups.size, 'consumer group')}.`,
  };
}

/**
 * The link to the processors that have warnings. Such a processor still runs, so a warning does not change
 * the title.
 */
function linkToWarnings({ processors }: Inventory): Pick<Summary, 'href' | 'linkText'> {
  const warned = processors.filter((processor) => causesOf(processor).length > 0);
  if (warned.length === 0) return {};
  return {
    href: href('processors', warned.length === 1 ? warned[0]?.name : undefined),
    linkText: plural(warned.length, 'processor has a warning', 'processors have warnings'),
  };
}

/** Yields the problems, worst first. */
function* findProblems(inventory: Inventory, store?: Store, cluster?: Cluster): Generator<Summary> {
  const { topics, processors, queues, stuck } = inventory;
  // At one end of the link, it is the cause of the unavailable partitions.
  for (const link of cluster ? findBrokenLinks(cluster) : []) yield { ...link, href: href('server') };
  for (const { name, partitions } of topics) {
    const unavailable = partitions.find(whyUnavailable);
    if (unavailable)
      yield {
        title: `Partition ${unavailable.partition} of ${name} is unavailable`,
        reason: whyUnavailable(unavailable) ?? '',
        href: href('topics', name, { tab: 'partitions' }),
      };
  }
  for (const disk of cluster ? findDisks(cluster, 'critical') : []) yield { ...disk, href: href('server') };
  for (const { name, state, failure } of processors) {
    if (state === 'failed')
      yield { title: `${name} has failed`, reason: failure?.reason ?? '', href: href('processors', name) };
  }
  for (const mirror of inventory.mirrors) {
    const { kind, title, reason } = mirrorStatusOf(mirror);
    if (kind === 'failed' || kind === 'waiting') yield { title, reason, href: href('mirrors', mirror.name) };
  }
  yield* findLosses(inventory);
  for (const disk of cluster ? findDisks(cluster, 'low') : []) yield { ...disk, href: href('server') };
  for (const clock of cluster ? findClocks(cluster) : []) yield { ...clock, href: href('server') };
  const fault = store && faultOf(store);
  const isWaiting = store && isStopped(store);
  if (fault) {
    const reason = isWaiting ? 'Uploads, backups and Iceberg tables are on hold.' : (store.error ?? '');
    yield { title: fault, reason, href: href('storage') };
  }
  for (const { name, table } of isWaiting ? [] : topics) {
    if (table?.error)
      yield {
        title: `The Iceberg table of ${name} has stopped`,
        reason: table.error,
        href: href('topics', name, { tab: 'storage' }),
      };
  }
  const behind = inventory.totals.partitions_not_in_sync;
  // A replica that a move adds is not in sync either, and only the cluster's count leaves it out.
  if (behind > 0 && cluster?.partitions.under_replicated !== 0)
    yield {
      title: `${plural(behind, 'partition has', 'partitions have')} a replica that is not in sync`,
      reason: 'A node is down, or it is copying records.',
      href: href('server'),
    };
  for (const obstacle of cluster?.obstacles ?? [])
    yield {
      title: 'The cluster needs an operator',
      reason: `${obstacle.charAt(0).toUpperCase()}${obstacle.slice(1)}.`,
      href: href('server'),
    };
  for (const { group, partition, reason } of stuck) {
    yield { title: `${group} is stuck at partition ${partition}`, reason, href: href('groups', group) };
  }
  for (const queue of queues) {
    const reason = whyWaiting(queue);
    if (reason) yield { title: statusOf(queue).title, reason, href: href('queues', queue.name) };
  }
  for (const processor of processors) {
    const { name, state } = processor;
    // The stages of a query are paused together.
    if (state === 'paused' && !nextStage(processor))
      yield {
        title: `${name} is paused`,
        reason: 'Its records wait until you resume it.',
        href: href('processors', name),
      };
  }
}

function findLosses({ groups, processors }: Inventory): Summary[] {
  const readers = [
    ...groups.map((group) => ({ ...group, name: group.group, section: 'groups' })),
    ...processors.map((processor) => ({ ...processor, section: 'processors' })),
  ];
  return findUrgent(readers).map((reader) => ({
    title: `${reader.name} ${describeForecast(reader)}`,
    reason: reader.forecast?.text ?? '',
    href: href(reader.section, reader.name),
  }));
}
