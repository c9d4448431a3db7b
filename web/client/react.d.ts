// The types of react.js.

import type { Query, QueryOptions, QueryState, Row } from './dist/levada.js';

/**
 * Follows a query while the component is mounted. Other options start another query. They are compared by their values,
 * but the function `ticket` by its identity: define it outside of the component, or with `useCallback`.
 */
export function useQuery<R = Row>(options: UseQueryOptions): QueryState<R> & { readonly query: Query<R> };

export interface UseQueryOptions extends Omit<QueryOptions, `on${string}`> {
  /** If only `params` change, the rows stay until the new result is there, with `isOld`. Default: false. */
  keepRows?: boolean;
}
