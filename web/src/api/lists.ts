// Complete lists of the broker's objects, read page by page.

import { api, unwrap } from './client';

export type Processor = Awaited<ReturnType<typeof listProcessors>>[number];
export type Mirror = Awaited<ReturnType<typeof listMirrors>>[number];
export type Queue = Awaited<ReturnType<typeof listQueues>>[number];

type PageRequest = {
  params: { query: { limit: number; cursor?: string } };
};

const QUEUES_WAIT_MS = 3000;

export async function listTopics() {
  return (await readPages((page) => unwrap(api.GET('/v1/topics', page)))).flatMap((page) => page.topics);
}

export async function listGroups() {
  return (await readPages((page) => unwrap(api.GET('/v1/groups', page)))).flatMap((page) => page.groups);
}

export async function listInlets() {
  return (await unwrap(api.GET('/v1/inlets'))).inlets;
}

export async function listMirrors() {
  return (await unwrap(api.GET('/v1/mirrors'))).mirrors;
}

/** Lists all queues, without the details of their partitions. */
export async function listQueues(signal?: AbortSignal) {
  return (await readPages((page) => unwrap(api.GET('/v1/queues', { ...page, signal })))).flatMap(
    (page) => page.queues,
  );
}

/**
 * Lists the queues, or none if the request fails or times out. Pages about other things use it to keep
 * working while a node is down, when the list of queues waits for every coordinator and then fails.
 */
export function listQueuesOrNone(): Promise<Queue[]> {
  return listQueues(AbortSignal.timeout(QUEUES_WAIT_MS)).catch(() => []);
}

export async function listModules() {
  return (await readPages((page) => unwrap(api.GET('/v1/modules', page)))).flatMap((page) => page.modules);
}

export async function listProcessors() {
  return (await readPages((page) => unwrap(api.GET('/v1/processors', page)))).flatMap(
    (page) => page.processors,
  );
}

export async function readPages<Page extends { next_cursor: string | null }>(
  read: (request: PageRequest) => Promise<Page>,
): Promise<Page[]> {
  const pages: Page[] = [];
  let cursor: string | undefined;
  do {
    const page = await read({ params: { query: { limit: 1000, cursor } } });
    pages.push(page);
    cursor = page.next_cursor ?? undefined;
  } while (cursor);
  return pages;
}
