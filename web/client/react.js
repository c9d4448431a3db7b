// A query as a hook of React. Only the npm package has this module, because it imports the page's own React.

import { useEffect, useMemo, useRef, useSyncExternalStore } from 'react';
import { query } from './dist/levada.js';

const TICKET_CHANGES_MAX = 20;

/** @type {typeof import('./react.js').useQuery} */
export function useQuery({ ticket, keepRows = false, params = [], ...options }) {
  useStableTicket(ticket);
  const paramsText = JSON.stringify(params);
  // A query without `onRows` runs only while it has a listener, so a render that React discards leaves nothing behind.
  const store = useMemo(
    () => query({ ...options, params, ticket, onRows: undefined }),
    [JSON.stringify(options), keepRows || paramsText, ticket],
  );
  useEffect(() => store.setParams(params), [store, paramsText]);
  const state = useSyncExternalStore(
    store.subscribe,
    () => store.state,
    () => store.state,
  );
  // The render before that effect must not show the rows as those of the new parameters.
  const isBehind = JSON.stringify(store.params) !== paramsText;
  return useMemo(
    () => ({ ...state, ...(isBehind && { isOld: !state.isLoading, isFresh: false }), query: store }),
    [state, isBehind, store],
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
