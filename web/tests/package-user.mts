// A user of the npm package. .ci/web compiles and runs this file in an empty project that has installed the tarball.
import { produce, query, subscribe, sync, type Row } from 'levada';
import { chart } from 'levada/chart';
import { useQuery } from 'levada/react';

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

await produce({ url: 'http://127.0.0.1', topic: 'clicks' }).close();
