import { expect, test } from 'vitest';
import {
  limitFlow,
  placeNodes,
  recordActivity,
  type Activity,
  type Flow,
} from '../../src/pages/overview/layout';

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
  return Object.fromEntries(placeNodes(flow, new Map()).map(({ id, column, row }) => [id, [column, row]]));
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
  expect(limitFlow({ nodes: marked, edges }, 3, recordActivity(new Map(), marked))).toMatchObject({
    nodes: [{ id: 'b' }, { id: 'c' }, { id: 'R' }],
    edges: [{ from: 'c', to: 'R' }],
  });
});

test('a mirror is before its tables and between them, and stays with each of them', () => {
  const { nodes, edges } = flowOf('aP', 'bQ');
  nodes.push({ id: 'mirror/m', kind: 'mirror', name: 'm', href: '', note: '' });
  edges.push(...['a', 'b'].map((to) => ({ from: 'mirror/m', to, rate: 0 })));
  expect(places({ nodes, edges })).toMatchObject({ 'mirror/m': [-1, 0.5], a: [0, 0], b: [0, 1], Q: [1, 1] });
  expect(limitFlow({ nodes, edges }, 2, new Map()).edges).toEqual([{ from: 'mirror/m', to: 'a', rate: 0 }]);
});

test('active pipelines come first, and keep their places when the rates change', () => {
  const flow = flowOf('aP', 'bQ', 'cR', 'dR', 'eS', 'Se');
  let activity: Activity = new Map();
  function orderAt(rates: Record<string, number>): string {
    activity = recordActivity(
      activity,
      flow.nodes.map((node) => ({ ...node, rate: rates[node.id] })),
    );
    return placeNodes(flow, activity)
      .map(({ id }) => id)
      .join('');
  }
  expect(orderAt({})).toBe('aPbQcRdeS');
  expect(orderAt({ d: 1, S: 5 })).toBe('eScRdaPbQ');
  expect(orderAt({ d: 9 })).toBe('eScRdaPbQ');
  expect(orderAt({ b: 99 })).toBe('eScRdbQaP');
});

test('an idle pipeline comes before an idle topic without readers', () => {
  const flow = { nodes: flowOf('ab', 'bP').nodes, edges: flowOf('bP').edges };
  expect(places(flow)).toEqual({ b: [0, 0], P: [1, 0], a: [0, 1] });
  expect(limitFlow(flow, 2, new Map()).nodes).toMatchObject([{ id: 'b' }, { id: 'P' }]);
});
