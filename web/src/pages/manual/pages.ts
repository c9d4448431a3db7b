// The links and headings of the manual. A page is named by its path in the repository.

import { ApiError } from '../../api/client';
import { manualHref } from '../../links';

export const INDEX = 'broker/docs/README.md';

/** The files that the build script of `broker/program/dashboard` embeds. */
const EMBEDDED =
  /^((broker\/docs\/(start|concepts|use|operate|reference)|plugins\/docs)\/[\w-]+\.(md|svg)|(broker\/docs\/|plugins\/|openapi\/clients\/)?README\.md|CHANGELOG\.md)$/;

/** Where the broker serves a page or a diagram, if it has that file. */
export function fileUrl(path: string): string | undefined {
  return EMBEDDED.test(path) ? `/manual/${path}` : undefined;
}

/** The Markdown of an embedded page. */
export async function readPage(page: string, priority: RequestPriority = 'auto'): Promise<string> {
  const response = await fetch(`/manual/${page}`, { priority });
  if (!response.ok) throw new ApiError(`The broker returned status ${response.status}.`);
  return response.text();
}

/** The file that `link` on `page` refers to, and the fragment with its `#`. */
export function resolveLink(page: string, link: string): { path: string; hash: string } {
  const { pathname, hash } = new URL(link, `file:///${page}`);
  return { path: pathname.slice(1), hash };
}

/** The address of a link on `page`, or `undefined` if it refers to a file that the broker does not have. */
export function linkHref(page: string, link: string): string | undefined {
  if (/^https?:/.test(link)) return link;
  const { path, hash } = resolveLink(page, link);
  if (path === 'openapi/v1.json') return '/docs';
  return fileUrl(path) && manualHref(path) + hash;
}

/** The anchor of each heading, as code hosts derive it. */
export function anchorsOf(headings: string[]): string[] {
  const counts = new Map<string, number>();
  return headings.map((heading) => {
    const name = heading
      .toLowerCase()
      .replaceAll(' ', '-')
      .replace(/[^\p{L}\p{N}_-]/gu, '');
    const repeats = counts.get(name) ?? 0;
    counts.set(name, repeats + 1);
    return repeats > 0 ? `${name}-${repeats}` : name;
  });
}
