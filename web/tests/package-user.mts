// A user of the npm package. .ci/web compiles and runs this file in an empty project that has installed the tarball.
import { produce, query, subscribe, sync, type Row } from 'levada';
import { chart } from 'levada/chart';
import { useQuery } from 'levada/react';
import { createClient, FROM_PAGE, LevadaError } from 'levada/server';

interface Order {
  id: number;
}

export const store = query<Order>({ name: 'orders' });
export const orders: readonly Order[] = store.state.rows;

export function useFirstId(): number {
  return useQuery<Order>({ name: 'orders' }).rows[0].id;
}

export function useSave(search: string): (write: Promise<Response>) => Promise<void> {
  const found = useQuery<Order>({ name: 'orders', params: [search], keepRows: true });
  return (write) => sync(write, found.query, store);
}

export function show(element: Element, ticket: () => Promise<string>) {
  const orders = query({ ticket, name: 'orders', onRows: (rows: Row[]) => console.log(rows) });
  // @ts-expect-error -- A subscription needs topics.
  subscribe({ ticket, onRecords: console.log });
  return [orders, chart(element, { ticket, name: 'orders', kind: 'bars' })];
}

const levada = createClient({ url: 'http://127.0.0.1' });

export async function ticketFor(shop: string, unset: undefined): Promise<string> {
  const { rows } = await levada.sql<Order>('SELECT id FROM orders WHERE shop = ?', [shop]);
  // @ts-expect-error -- A parameter needs a value.
  await levada.sql('DELETE FROM orders WHERE shop = ?', [unset]);
  const orders = { sql: 'LIVE SELECT …', params: [rows[0].id, FROM_PAGE] };
  return (await levada.ticket({ subject: shop, queries: { orders } })).ticket;
}

export function mayRetry(error: unknown): boolean {
  return error instanceof LevadaError && error.retryable && error.effect === 'none';
}

await produce({ url: 'http://127.0.0.1', topic: 'clicks' }).close();
