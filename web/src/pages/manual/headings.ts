// The titles and headings of the manual, for the search. They are read from the pages, because an index would enlarge the binary.

import { manualHref } from '../../links';
import { anchorsOf, fileUrl, INDEX, readPage, resolveLink } from './pages';

export interface Heading {
  text: string;
  href: string;
  /** The title of the heading's page. Absent if the heading is that title. */
  pageTitle?: string;
}

let loading: Promise<Heading[]> | undefined;

/** Loads the headings of the manual. The first call requests every page that the manual's index links to. */
export function loadHeadings(): Promise<Heading[]> {
  loading ??= readHeadings().catch((error: unknown) => {
    loading = undefined;
    throw error;
  });
  return loading;
}

export function linkedPages(index: string): string[] {
  const paths = Array.from(
    index.matchAll(/\]\(([^)]+)\)/g),
    ([, link = '']) => resolveLink(INDEX, link).path,
  );
  return [...new Set(paths)].filter((path) => fileUrl(path));
}

/**
 * Finds the headings of a page by scanning its lines. Parsing the Markdown of all pages would block the
 * user's typing.
 */
export function headingsOf(page: string, markdown: string): Heading[] {
  const prose = markdown.replace(/^(`{3,})[^]*?^\1/gm, '');
  const sources = Array.from(prose.matchAll(/^#+ (.+)/gm), ([, text = '']) => text);
  const anchors = anchorsOf(sources);
  const texts = sources.map((text) => text.replaceAll('`', ''));
  return texts.map((text, index) =>
    index === 0
      ? { text, href: manualHref(page) }
      : { text, href: `${manualHref(page)}#${anchors[index]}`, pageTitle: texts[0] },
  );
}

async function readHeadings(): Promise<Heading[]> {
  const pages = linkedPages(await readPage(INDEX));
  // The low priority lets the requests of the page that the user opens go first.
  const headings = await Promise.all(
    pages.map(async (page) => headingsOf(page, await readPage(page, 'low'))),
  );
  return headings.flat();
}
