// The addresses of the dashboard's pages.

export type Query = Record<string, string | number | undefined>;

/**
 * The address of a page: `href('topics', 'orders', { tab: 'settings' })` is `/ui/topics/orders?tab=settings`.
 */
export function href(section: string, name?: string, query: Query = {}): string {
  const path = section ? `/ui/${section}${name === undefined ? '' : `/${encodeURIComponent(name)}`}` : '/';
  const search = new URLSearchParams();
  for (const [key, value] of Object.entries(query)) {
    if (value !== undefined && value !== '') search.set(key, String(value));
  }
  return search.size ? `${path}?${search.toString().replaceAll('%3A', ':')}` : path;
}

/** The permanent link of a record. */
export function recordHref(topic: string, partition: number, offset: number): string {
  const position = `${partition}:${offset}`;
  return href('topics', topic, { offset: position, record: position });
}

/** The link to the schema with this id, among the key or value schemas of a topic. */
export function schemaHref(topic: string, part: 'key' | 'value', id: number): string {
  return href('topics', topic, { tab: 'schemas', part: part === 'key' ? part : undefined, schema: id });
}

/** The link to a page of the manual, given its path in the repository. */
export function manualHref(page: string): string {
  return href('manual', undefined, { page }).replaceAll('%2F', '/');
}

/** The link to a module that is named as `NAME` or `NAME@VERSION`. */
export function moduleHref(reference: string): string {
  const [name, version] = reference.split('@');
  return href('modules', name, { version });
}
