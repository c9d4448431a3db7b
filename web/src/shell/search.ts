// What the search can open, and the order of its results.

import {
  listGroups,
  listInlets,
  listMirrors,
  listModules,
  listProcessors,
  listQueues,
  listTopics,
} from '../api/lists';
import type { IconName } from '../components/icons';
import { href, recordHref } from '../links';
import type { Heading } from '../pages/manual/headings';

export interface Destination {
  name: string;
  kind: string;
  icon: IconName;
  href: string;
  /** For a heading of the manual, the title of its page. */
  pageTitle?: string;
}

/** The maximum number of search results. An empty query lists every page. */
const RESULTS_MAX = 20;

export async function loadDestinations(): Promise<Destination[]> {
  const [topics, processors, modules, groups, queues, inlets, mirrors] = await Promise.all([
    listTopics(),
    listProcessors(),
    listModules(),
    listGroups(),
    listQueues(),
    listInlets(),
    listMirrors(),
  ]);
  return [
    ...topics
      .toSorted((a, b) => Number(a.internal) - Number(b.internal))
      .map(({ name }) => describe('topic', name)),
    ...processors.map(({ name }) => describe('processor', name)),
    ...modules.map(({ name }) => describe('module', name)),
    ...groups.map(({ group }) => describe('group', group)),
    ...queues.map(({ name }) => describe('queue', name)),
    ...inlets.map(({ name }) => describe('inlet', name)),
    ...mirrors.map(({ name }) => describe('mirror', name)),
  ];
}

/**
 * Finds the destinations for a query. Exact names come first, then names that start with the query, and the
 * manual last. "orders 2:104" finds a record.
 */
export function search(destinations: Destination[], query: string, headings: Heading[] = []): Destination[] {
  const text = query.trim().toLowerCase();
  const [, topic, partition, offset] = /^(\S+)\s+(\d+):(\d+)$/.exec(text) ?? [];
  if (topic) {
    return search(
      destinations.filter(({ kind }) => kind === 'topic'),
      topic,
    ).map(({ name, icon }) => ({
      name: `${name}, partition ${partition}, offset ${offset}`,
      kind: 'record',
      icon,
      href: recordHref(name, Number(partition), Number(offset)),
    }));
  }
  const words = text.split(/\s+/);
  return destinations
    .filter(({ name, kind }) => words.every((word) => name.toLowerCase().includes(word) || kind === word))
    .sort((a, b) => rank(a.name, text) - rank(b.name, text))
    .concat(searchManual(headings, text))
    .slice(0, RESULTS_MAX);
}

/**
 * Searches the headings of the manual. A word matches only the start of a word, so that "SSO" does not find
 * "processor". Titles of pages come first.
 */
function searchManual(headings: Heading[], query: string): Destination[] {
  const wanted = wordsOf(query);
  if (wanted.length === 0) return [];
  return headings
    .filter(({ text }) => {
      const words = wordsOf(text);
      return wanted.every((start) => words.some((word) => word.startsWith(start)));
    })
    .sort(
      (a, b) =>
        Number(Boolean(a.pageTitle)) - Number(Boolean(b.pageTitle)) ||
        rank(a.text, query) - rank(b.text, query),
    )
    .map(({ text, href, pageTitle }) => ({ name: text, kind: 'manual', icon: 'manual', href, pageTitle }));
}

function wordsOf(text: string): string[] {
  return text.toLowerCase().match(/[\p{L}\p{N}]+/gu) ?? [];
}

function describe(kind: IconName, name: string): Destination {
  return { name, kind, icon: kind, href: href(`${kind}s`, name) };
}

function rank(name: string, query: string): number {
  if (name.toLowerCase() === query) return 0;
  return name.toLowerCase().startsWith(query) ? 1 : 2;
}
