// Locators and steps for the record table of a topic.
import type { Locator, Page } from '@playwright/test';

export function recordRows(page: Page): Locator {
  return page.getByRole('grid', { name: 'Records' }).locator('tbody tr');
}

export function openRecord(page: Page): Locator {
  return page.getByRole('article', { name: 'Record' });
}

export async function addFilter(page: Page, term: string): Promise<void> {
  await page.getByRole('searchbox', { name: 'Filter' }).fill(term);
  await page.keyboard.press('Enter');
}

/** Records with the keys `k<first>`, … and the values `{"n": first}`, … */
export function numbered(count: number, first = 0) {
  return Array.from({ length: count }, (_, index) => ({
    key: `k${first + index}`,
    value: { n: first + index },
  }));
}
