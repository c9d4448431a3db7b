// A mirror without PostgreSQL: the page gets it from the test, in place of the broker.
import type { Page } from '@playwright/test';
import type { Schemas } from '../../../src/api/client';

type Table = Schemas['MirrorTable'];

export const UNBOUNDED_WAL: Schemas['MirrorFinding'] = {
  severity: 'warning',
  detail: 'max_slot_wal_keep_size has no limit, so the WAL can fill the disk while the broker is down',
  statement: "ALTER SYSTEM SET max_slot_wal_keep_size = '10GB';\nSELECT pg_reload_conf();",
};

export function table(name: string, state: Table['state'], rows: number | null, reason?: string): Table {
  const source = `public.${name}`;
  return { name, source, state, reason: reason ?? null, copied_rows: rows, differences: rows, warnings: [] };
}

/** The mirror `shop` in its first copy. */
export function copyingMirror(): Schemas['Mirror'] {
  return {
    name: 'shop',
    owner: 'anonymous',
    document: { url: 'postgresql://levada@db.example.com/shop?sslmode=verify-full' },
    has_password: true,
    needs_password: false,
    status: {
      state: 'copying',
      reason: null,
      node: 1,
      position: null,
      lag_ms: null,
      slot: 'levada_shop_5f1c09ab37e2',
      held_wal_bytes: 3_400_000,
      copy: {
        cause: 'the first load',
        started_at: Date.now() - 8000,
        ended_at: null,
        tables: 3,
        tables_done: 1,
        rows: 620_000,
        estimated_rows: 1_000_000,
        differences: 620_000,
      },
      tables: [
        table('customers', 'pending', 48_000),
        table('orders', 'copying', 572_000),
        table('products', 'pending', null),
      ],
      findings: [UNBOUNDED_WAL],
    },
  };
}

/** Each read gets the mirror as it is then. The broker still gets all changes. */
export async function showMirror(page: Page, mirror: Schemas['Mirror']): Promise<void> {
  await page.route('**/v1/mirrors', (route) => route.fulfill({ json: { mirrors: [mirror] } }));
  await page.route(`**/v1/mirrors/${mirror.name}`, (route) =>
    route.request().method() === 'GET' ? route.fulfill({ json: mirror }) : route.fallback(),
  );
}
