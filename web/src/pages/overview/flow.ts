// Builds the graph of topics, processors and readers, with their current rates.

import type { Mirror, Processor, Queue } from '../../api/lists';
import { whyUnavailable, type Reader } from '../../api/topics';
import { groupBy, sum } from '../../collections';
import { formatCount, plural } from '../../format';
import { href } from '../../links';
import { groupMetric, processorMetric, samples, topicMetric } from '../../state/samples.svelte';
import { statusOf as mirrorStatusOf } from '../mirrors/mirror';
import { outputsOf } from '../processors/stages';
import { statusOf } from '../queues/queue';
import { isUserTopic, type Inventory } from './inventory';
import type { Flow, FlowEdge, FlowNode } from './layout';

export function buildFlow(inventory: Inventory): Flow {
  const { topics, processors, queues, readers, stuck } = inventory;
  const flow: Flow = { nodes: [], edges: [] };
  for (const { name, partitions } of topics) {
    const unavailable = partitions.some(whyUnavailable);
    flow.nodes.push({
      ...identify('topic', name),
      rate: topicRate(name),
      note: unavailable ? 'unavailable' : '',
      trouble: unavailable ? 'fail' : undefined,
    });
  }
  // The stages of a query are one node. The topics between them are internal, so their edges are not drawn.
  for (const [name, stages] of groupBy(processors, ({ name, query }) => query?.stages.at(-1) ?? name)) {
    const node = processorNode(name, stages);
    flow.nodes.push(node);
    flow.edges.push(...stages.flatMap((stage) => processorEdges(stage, node)));
  }
  const liveReaders = new Map<string, number>();
  for (const reader of readers) {
    const queue = reader.kind === 'queue' && queues.find(({ name }) => name === reader.name);
    if (reader.kind === 'group')
      addGroup(
        flow,
        reader,
        stuck.some(({ group, topic }) => group === reader.name && topic === reader.topic),
      );
    else if (queue) addQueue(flow, reader.topic, queue);
    else if (reader.kind === 'websocket' || reader.kind === 'event-stream')
      liveReaders.set(reader.topic, (liveReaders.get(reader.topic) ?? 0) + 1);
  }
  for (const [topic, count] of liveReaders) {
    const id = `live/${topic}`;
    flow.nodes.push({
      id,
      kind: 'reader',
      name: plural(count, 'live reader'),
      note: 'without a group',
      href: href('topics', topic, { tab: 'readers' }),
    });
    flow.edges.push({
      from: `topic/${topic}`,
      to: id,
      rate: Math.min(count * topicRate(topic), samples.rate(topicMetric(topic, 'records_out'))),
    });
  }
  addQuietTopics(flow, inventory);
  for (const mirror of inventory.mirrors) addMirror(flow, mirror);
  return flow;
}

export function topicRate(topic: string): number {
  return samples.rate(topicMetric(topic, 'records_in'));
}

/**
 * Adds the topics that readers and processors use but the inventory omits. Dead-letter topics are skipped,
 * because they may not exist yet.
 */
function addQuietTopics({ nodes, edges }: Flow, inventory: Inventory) {
  const missing = new Set(edges.flatMap(({ from, to, spillway }) => (spillway ? [] : [from, to])));
  for (const { id } of nodes) missing.delete(id);
  for (const id of missing) {
    const name = id.slice('topic/'.length);
    if (isUserTopic(inventory, name))
      nodes.push({ ...identify('topic', name), rate: topicRate(name), note: '' });
  }
}

function identify(kind: 'topic' | 'processor' | 'mirror', name: string) {
  return { id: `${kind}/${name}`, kind, name, href: href(`${kind}s`, name) };
}

/** Adds a mirror, with a channel to each of its tables that the flow shows. */
function addMirror({ nodes, edges }: Flow, mirror: Mirror) {
  const node = identify('mirror', mirror.name);
  const { kind, text } = mirrorStatusOf(mirror);
  const tables = mirror.status.tables.map(({ name }) => ({ to: `topic/${name}`, rate: topicRate(name) }));
  const shown = tables.filter(({ to }) => nodes.some(({ id }) => id === to));
  edges.push(...shown.map((table) => ({ from: node.id, ...table })));
  nodes.push({
    ...node,
    rate: sum(tables, ({ rate }) => rate),
    note: text,
    trouble: kind === 'failed' ? 'fail' : kind === 'waiting' ? 'wait' : undefined,
  });
}

function processorNode(name: string, stages: Processor[]): FlowNode {
  const worst = stages.find(({ failure }) => failure) ?? stages.find(({ state }) => state !== 'running');
  const state = worst?.state ?? 'running';
  const rate = Math.max(...stages.map(({ name }) => samples.rate(processorMetric(name, 'records_in'))));
  const node = {
    ...identify('processor', name),
    href: href('processors', worst?.failure ? worst.name : name),
    rate,
  };
  const lag = sum(
    stages.flatMap(({ tasks }) => tasks),
    (task) => task.lag,
  );
  if (state === 'running') return { ...node, note: lag > node.rate ? `lag ${formatCount(lag)}` : '' };
  return {
    ...node,
    note: `${state}, ${formatCount(lag)} waiting`,
    trouble: state === 'failed' ? 'fail' : 'wait',
  };
}

function processorEdges({ name, document }: Processor, { id, rate = 0 }: FlowNode): FlowEdge[] {
  const { sources, on_error, late } = document;
  const outputs = outputsOf(document);
  const written = samples.rate(processorMetric(name, 'records_out'));
  const deadLetters =
    on_error?.then === 'dead_letter'
      ? sources.map(({ topic }) => on_error.topic ?? `${topic}.dead-letter`)
      : [];
  return [
    // The broker counts the input and the output of a processor as one number each. The topic's own rate limits its share.
    ...sources.map(({ topic, name }) => ({
      name,
      from: `topic/${topic}`,
      to: id,
      rate: Math.min(rate, samples.rate(topicMetric(topic, 'records_out'))),
    })),
    ...outputs.map(({ topic, name }) => ({
      name,
      from: id,
      to: `topic/${topic}`,
      rate: outputs.length > 1 ? Math.min(written, topicRate(topic)) : written,
    })),
    ...deadLetters
      .concat(late?.topic ?? [])
      .map((topic) => ({ from: id, to: `topic/${topic}`, rate: 0, spillway: true })),
  ];
}

/**
 * Adds a queue. Samples have no rates for queues, so its channel shows the rate at which records enter the
 * queue.
 */
function addQueue(flow: Flow, topic: string, queue: Queue) {
  const { name, lag } = queue;
  const id = `queue/${topic}/${name}`;
  const { kind, text } = statusOf(queue);
  const trouble = kind === 'waiting' ? 'wait' : undefined;
  const note = `${trouble ? text : 'queue'}, ${lag ? `lag ${formatCount(lag)}` : 'no lag'}`;
  flow.nodes.push({ id, kind: 'reader', name, href: href('queues', name), note, trouble });
  flow.edges.push({ from: `topic/${topic}`, to: id, rate: topicRate(topic) });
}

/**
 * Adds a group as the reader of one topic. A group has a node for each of its topics, because it may be stuck
 * in just one of them.
 */
function addGroup(flow: Flow, { name, topic, lag, members }: Reader, stuck: boolean) {
  const id = `group/${topic}/${name}`;
  const rate = samples.rate(groupMetric(name, 'committed'));
  const healthy = `${plural(members ?? 0, 'member')}, ${lag ? `lag ${formatCount(lag)}` : 'no lag'}`;
  const note = stuck ? (lag ? `${formatCount(lag)} waiting` : 'is stuck') : healthy;
  flow.nodes.push({
    id,
    kind: 'reader',
    name,
    href: href('groups', name),
    rate,
    note,
    trouble: stuck ? 'wait' : undefined,
  });
  flow.edges.push({ from: `topic/${topic}`, to: id, rate: stuck ? topicRate(topic) : rate });
}
