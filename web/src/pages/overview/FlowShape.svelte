<!-- @component One node of the flow diagram, at the origin: a database, a box for a topic, a wheel, or the gate of a reader. -->
<svelte:options namespace="svg" />

<script lang="ts" module>
  export const TOPIC_WIDTH = 200;

  /** Shortens a name by removing its middle, because names often differ only at the end. */
  export function shorten(name: string, length: number): string {
    return name.length > length ? `${name.slice(0, length - 9)}…${name.slice(-8)}` : name;
  }
</script>

<script lang="ts">
  import { ICONS } from '../../components/icons';
  import { seriesPaths } from '../../components/shapes';
  import { formatRate } from '../../format';
  import { samples, topicMetric } from '../../state/samples.svelte';
  import type { FlowNode } from './layout';

  /** `bank` is half the width of the channel that leads to the node. */
  let { node, bank }: { node: FlowNode; bank: number } = $props();

  const rate = $derived(`${formatRate(node.rate ?? 0)}/s`);
  const shownName = $derived(
    shorten(node.name, { topic: 27 - rate.length, mirror: 15, processor: 22, reader: 20 }[node.kind]),
  );
  // Speech input needs the visible text in the label (WCAG 2.5.3), and a screen reader needs the whole name.
  const label = $derived(
    [node.kind, node.name, shownName !== node.name && shownName, node.kind === 'topic' && rate, node.note]
      .filter(Boolean)
      .join(' '),
  );
  const noteClass = $derived(`t-num t-${node.trouble ?? 'dim'}`);
</script>

<!-- Without the group, Svelte would create an HTML link, which an SVG does not draw. -->
<g>
  <title>{node.name}</title>
  <a href={node.href} aria-label={label}>
    {#if node.kind === 'topic'}
      {const paths = $derived(
        seriesPaths(samples.rates(topicMetric(node.name, 'records_in'), 60), TOPIC_WIDTH - 1, 18),
      )}
      <rect class={['node', { failed: node.trouble }]} y="-25" width={TOPIC_WIDTH} height="50" rx="3" />
      <g transform="translate(0.5 6.5)">
        <path class="node-area" d={paths.area} /><path class="node-line" d={paths.line} />
      </g>
      <text class="t-name" x="10" y="-7">{shownName}</text>
      <text class="t-num" x={TOPIC_WIDTH - 10} y="-7" text-anchor="end">{rate}</text>
      <text class={noteClass} x="10" y="12">{node.note}</text>
    {:else if node.kind === 'mirror'}
      <path
        class={['wheel', { failed: node.trouble === 'fail' }]}
        d="M-16 -13a16 6 0 0 1 32 0v26a16 6 0 0 1-32 0z"
      />
      <path
        class={['spokes', { turn: !node.trouble }]}
        d="M-16 -13a16 6 0 0 0 32 0M-16 -4.3a16 6 0 0 0 32 0M-16 4.3a16 6 0 0 0 32 0"
      />
      {#if node.trouble === 'wait'}<path class="gate shut" d="M23 -14v28" />{/if}
      <text class="t-name halo" y="34" text-anchor="middle">{shownName}</text>
      <text class="{noteClass} t-small halo" y="48" text-anchor="middle">{node.note}</text>
    {:else if node.kind === 'processor'}
      <circle class={['wheel', { failed: node.trouble === 'fail' }]} r="17" />
      {#if node.trouble}<path class="gate shut" d="M-24 -14v28" />{/if}
      <g transform="translate(-12 -12) scale(1.5)">
        <path class={['spokes', { turn: !node.trouble }]} d={ICONS.processor} />
      </g>
      <text class="t-name halo" y="32" text-anchor="middle">{shownName}</text>
      <text class="{noteClass} t-small halo" y="46" text-anchor="middle">{node.note}</text>
    {:else}
      {#if node.trouble}
        <path
          class="pool"
          d="M-110 {-bank}C-74 {-bank} -66 -19 -36 -19H-2V19H-36C-66 19 -74 {bank} -110 {bank}z"
        />
        <path class="gate shut" d="M0 -21V21" />
      {:else}
        <path class="gate" d="M0 {-bank - 2}v-8M0 {bank + 2}v8" />
      {/if}
      <text class="t-name" x="14" y="-2">{shownName}</text>
      <text class={noteClass} x="14" y="14">{node.note}</text>
    {/if}
  </a>
</g>

<style>
  a:hover .t-name {
    text-decoration: underline;
  }
  .spokes {
    fill: none;
    stroke: var(--ink-3);
    stroke-width: 0.9;
    stroke-linecap: round;
  }
  .turn {
    stroke: var(--water);
  }
  .failed {
    stroke: var(--fail-mark);
    stroke-width: 2;
  }
</style>
