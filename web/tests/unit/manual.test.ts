import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { lexer, type Tokens } from '../../node_modules/marked';
import { headingsOf, linkedPages } from '../../src/pages/manual/headings';
import { anchorsOf, INDEX, linkHref } from '../../src/pages/manual/pages';
import { withoutEmptyColumns } from '../../src/pages/manual/tables';

function read(page: string): string {
  return readFileSync(new URL(`../../../${page}`, import.meta.url), 'utf8');
}

test("the dashboard can open every page of the manual's index", () => {
  const index = read(INDEX);
  const links = Array.from(index.matchAll(/\]\(([^)]+)\)/g), ([, link = '']) => link);
  expect(links).toContain('start/tutorial.md');
  expect(links.filter((link) => !linkHref(INDEX, link))).toEqual([]);
});

test('a link keeps its fragment, and a link to a file that is not embedded has no address', () => {
  const page = 'broker/docs/use/sql.md';
  expect(linkHref(page, '#joins')).toBe('/ui/manual?page=broker/docs/use/sql.md#joins');
  expect(linkHref(page, '../internals/README.md')).toBeUndefined();
});

test('headings have the anchors of a code host', () => {
  expect(anchorsOf(['`LIVE` queries (SQL)', 'Limits', 'Limits'])).toEqual([
    'live-queries-sql',
    'limits',
    'limits-1',
  ]);
});

test('the search finds the same headings as the parser, on every page', () => {
  const pages = linkedPages(read(INDEX));
  expect(pages).toContain('plugins/docs/editor.md');
  for (const page of pages) {
    const markdown = read(page);
    const parsed = lexer(markdown).filter((token): token is Tokens.Heading => token.type === 'heading');
    const [, ...anchors] = anchorsOf(parsed.map(({ text }) => text));
    const found = headingsOf(page, markdown).map(({ href }) => href.split('#')[1]);
    expect(found, page).toEqual([undefined, ...anchors]);
  }
});

test('a table loses a column of screenshots, and keeps a column with some text', () => {
  const [table] = lexer('| a | b | c |\n|-|-|-|\n| 1 | <img src="x"> | |\n| 2 | | 3 |');
  const { header, rows } = withoutEmptyColumns(table as Tokens.Table);
  expect([header, ...rows].map((row) => row.map(({ text }) => text).join())).toEqual(['a,c', '1,', '2,3']);
});
