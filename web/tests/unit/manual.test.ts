import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { anchorsOf, INDEX, linkHref } from '../../src/pages/manual/pages';

test("the dashboard can open every page of the manual's index", () => {
  const index = readFileSync(new URL(`../../../${INDEX}`, import.meta.url), 'utf8');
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
