// A page with React for client.spec.ts, whose HTML defines `url` and `ticket`.
import { createElement, StrictMode, useEffect, useState } from 'react';
import { createRoot } from 'react-dom/client';
import { useQuery } from '../../../client/react.js';

const root = createRoot(document.querySelector('main'));
let mounts = 0;

/** @param {{ limit: number }} props */
function Above({ limit }) {
  const { rows, isFresh } = useQuery({ url, ticket, name: 'above', params: [limit] });
  return createElement('p', null, isFresh ? rows.map(({ n }) => n).join() : 'Loading');
}

function App() {
  const [limit, setLimit] = useState(0);
  useEffect(() => void (document.title = `${++mounts} mounts`), []);
  return createElement(
    'div',
    null,
    createElement(Above, { limit: 0 }),
    createElement(Above, { limit }),
    createElement('button', { onClick: () => setLimit(limit + 1) }, 'Raise'),
    createElement('button', { onClick: () => root.unmount() }, 'Unmount'),
  );
}

root.render(createElement(StrictMode, null, createElement(App)));
