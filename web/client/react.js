// A query as a hook of React. Only the npm package has this module, because it imports the page's own React.

import { useEffect, useMemo, useRef, useSyncExternalStore } from 'react';
import { query } from './dist/levada.js';

const TICKET_CHANGES_MAX = 20;

/** @type {typeof import('./react.js').useQuery} */
export function useQuery({ ticket, ...options }) {
  useStableTicket(ticket);
  // A query without `onRows` runs only while it has a listener, so a render that React discards leaves nothing behind.
  const store = useMemo(
    () => query({ ...options, ticket, onRows: undefined }),
    [JSON.stringify(options), ticket],
  );
  return useSyncExternalStore(
    store.subscribe,
    () => store.state,
    () => store.state,
  );
}

/**
 * With a new function in each render, each result would start the query again, for ever.
 * @param {unknown} ticket
 */
function useStableTicket(ticket) {
  const last = useRef({ ticket, changes: 0 });
  useEffect(() => {
    last.current = { ticket, changes: ticket === last.current.ticket ? 0 : last.current.changes + 1 };
    if (last.current.changes > TICKET_CHANGES_MAX)
      throw new Error(
        'useQuery: `ticket` is new in each render; define it outside of the component, or with useCallback',
      );
  });
}
