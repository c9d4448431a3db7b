// The types of react.js.

import type { QueryOptions, QueryState, Row } from './dist/levada.js';

/**
 * Follows a query while the component is mounted. Other options start another query. They are compared by their values,
 * but the function `ticket` by its identity: define it outside of the component, or with `useCallback`.
 */
export function useQuery<R = Row>(options: Omit<QueryOptions, `on${string}`>): QueryState<R>;
