import { expect, test } from 'vitest';
import { limitFlow, placeNodes, type Flow } from '../../src/pages/overview/layout';

/** "aP" is an edge from topic a to processor P. */
function flowOf(...pairs: string[]): Flow {
  return {
    nodes: [...new Set(pairs.join(''))].map((id) => ({
      id,
      kind: id < 'a' ? 'processor' : 'topic',
      name: id,
      href: '',
      note: '',
    })),
    edges: pairs.map((pair) => ({ from: pair.charAt(0), to: pair.charAt(1), rate: 0 })),
  };
}

function places(flow: Flow) {
  return Object.fromEntries(placeNodes(flow).map(({ id, column, row }) => [id, [column, row]]));
}

test('a topic is between its readers, and a node with two inputs is after both', () => {
  expect(places(flowOf('aP', 'aQ', 'Qb', 'bP'))).toEqual({ a: [0, 0.5], P: [3, 0], Q: [1, 1], b: [2, 1] });
});

test('a cycle is placed in one row', () => {
  expect(places(flowOf('aP', 'Pb', 'bQ', 'Qa'))).toEqual({ a: [0, 0], P: [1, 0], b: [2, 0], Q: [3, 0] });
});

test('a large flow keeps a failed processor with its source, and then the busiest node', () => {
  const { nodes, edges } = flowOf('aP', 'bQ', 'cR');
  const marked = nodes.map((node) => ({
    ...node,
    rate: Number(node.id === 'b'),
    trouble: node.id === 'R' ? ('fail' as const) : undefined,
  }));
  expect(limitFlow({ nodes: marked, edges }, 3)).toMatchObject({
    nodes: [{ id: 'b' }, { id: 'c' }, { id: 'R' }],
    edges: [{ from: 'c', to: 'R' }],
  });
});

test('a mirror is before its tables and between them, and stays with each of them', () => {
  const { nodes, edges } = flowOf('aP', 'bQ');
  nodes.push({ id: 'mirror/m', kind: 'mirror', name: 'm', href: '', note: '' });
  edges.push(...['a', 'b'].map((to) => ({ from: 'mirror/m', to, rate: 0 })));
  expect(places({ nodes, edges })).toMatchObject({ 'mirror/m': [-1, 0.5], a: [0, 0], b: [0, 1], Q: [1, 1] });
  expect(limitFlow({ nodes, edges }, 2).edges).toEqual([{ from: 'mirror/m', to: 'a', rate: 0 }]);
});
