// What grants allow, and how they read as sentences. The broker enforces them; these checks only keep a page
// from sending requests that would be denied.

import type { Schemas } from '../api/client';
import { groupBy } from '../collections';
import { formatList } from '../format';

export type Grant = Schemas['Grant'];
export type Operation = Grant['operations'][number];
export type ResourceKind = Grant['resource'];

/** Grants of one subject that differ only in the kind of resource. They read as one sentence. */
export type Rule = Omit<Grant, 'resource'> & { resources: ResourceKind[] };

export const OPERATIONS: Operation[] = ['describe', 'read', 'write', 'create', 'alter', 'delete'];

export const RESOURCE_NOUNS: Record<ResourceKind, string> = {
  topic: 'topic',
  group: 'consumer group',
  transactional_id: 'transactional id',
  module: 'module',
  processor: 'processor',
  cluster: 'cluster',
};

export const RESOURCE_KINDS = Object.keys(RESOURCE_NOUNS) as ResourceKind[];

export function allows(grants: Grant[], operation: Operation, resource: ResourceKind, name = ''): boolean {
  return grants.some(
    (grant) =>
      grant.resource === resource &&
      (grant.pattern === 'prefix' ? name.startsWith(grant.name) : name === grant.name) &&
      grant.operations.some((own) => own === operation || (operation === 'describe' && own !== 'create')),
  );
}

export function rulesOf(grants: Grant[]): Rule[] {
  const groups = groupBy(grants, ({ to, pattern, name, operations }) =>
    JSON.stringify([to, pattern, name, operations]),
  );
  return [...groups.values()].map((group) => {
    const { to, pattern, name, operations } = group[0] as Grant;
    return { to, pattern, name, operations, resources: group.map(({ resource }) => resource) };
  });
}

export function grantsOf({ resources, ...rest }: Rule): Grant[] {
  return resources.map((resource) => ({ ...rest, resource }));
}

/** The words after "may": "read and write", "topics that begin with". The name of the rule follows, unless it is empty. */
export function wordsOf({ operations, resources, pattern, name }: Rule): { verbs: string; objects: string } {
  const verbs =
    operations.length === OPERATIONS.length
      ? 'do everything with'
      : formatList(OPERATIONS.filter((operation) => operations.includes(operation))).replace(
          /write$/,
          'write to',
        );
  const nouns = resources.filter((kind) => kind !== 'cluster').map((kind) => RESOURCE_NOUNS[kind]);
  const plurals = nouns.map((noun) => `${noun}s`);
  if (pattern === 'literal') return { verbs, objects: `the ${formatList(nouns)}` };
  if (name) return { verbs, objects: `${formatList(plurals)} that begin with` };
  if (nouns.length === 0) return { verbs, objects: 'the cluster' };
  const cluster = resources.includes('cluster') ? 'the cluster and ' : '';
  return { verbs, objects: `${cluster}all ${formatList(plurals)}` };
}
