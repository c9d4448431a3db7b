// A page with React for client.spec.ts, whose HTML defines `url` and `ticket`.
import { createElement, StrictMode, useEffect, useState } from 'react';
import { createRoot } from 'react-dom/client';
import { useQuery } from '../../../client/react.js';

const root = createRoot(document.querySelector('main'));
const renders = new Set();
let mounts = 0;

/** @param {{ limit: number, keepRows?: boolean }} props */
function Above({ limit, keepRows }) {
  const { rows, isLoading, isOld, query } = useQuery({
    url,
    ticket,
    name: 'above',
    params: [limit],
    keepRows,
  });
  const text = isLoading ? 'Loading' : `${isOld ? 'old ' : ''}${rows.map(({ n }) => n).join()}`;
  if (keepRows) Object.assign(window, { kept: query, renders: renders.add(`${limit}: ${text}`) });
  return createElement('p', null, text);
}

function App() {
  const [limit, setLimit] = useState(0);
  useEffect(() => void (document.title = `${++mounts} mounts`), []);
  return createElement(
    'div',
    null,
    createElement(Above, { limit: 0 }),
    createElement(Above, { limit }),
    createElement(Above, { limit, keepRows: true }),
    createElement('button', { onClick: () => setLimit(limit + 1) }, 'Raise'),
    createElement('button', { onClick: () => root.unmount() }, 'Unmount'),
  );
}

root.render(createElement(StrictMode, null, createElement(App)));
