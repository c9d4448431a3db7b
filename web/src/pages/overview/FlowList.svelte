<!-- @component The flow as nested lists along vertical channels, for narrow screens. -->
<script lang="ts">
  import Icon from '../../components/Icon.svelte';
  import { formatRate } from '../../format';
  import { namesAt, type FlowEdge, type PlacedNode } from './layout';

  let { nodes, edges }: { nodes: PlacedNode[]; edges: FlowEdge[] } = $props();
</script>

{#snippet branch(parent?: string)}
  <ul aria-label={parent ? undefined : 'Data flow'}>
    {#each nodes.filter((node) => node.parent === parent) as { id, kind, name, href, note, rate, trouble } (id)}
      {const names = $derived(kind === 'topic' ? namesAt(edges, id, 'to', 'from') : '')}
      <li class={{ child: parent }}>
        <a {href}>
          <span class={['mark', trouble ?? 'water', { round: kind !== 'topic' }]}>
            <Icon name={kind === 'reader' ? 'group' : kind} />
          </span>
          <span class="text clip">
            <span class="hide">{kind}</span> <b>{name}</b>
            <small class={trouble ?? 'dim'}>{note || (names && `as ${names}`)}</small>
          </span>
          {#if rate !== undefined}<span class="num mid">{formatRate(rate)}/s</span>{/if}
        </a>
        {@render branch(id)}
      </li>
    {/each}
  </ul>
{/snippet}

{@render branch()}

<style>
  li {
    position: relative;
    max-width: 640px;
  }
  a {
    display: flex;
    align-items: center;
    gap: 10px;
    height: 46px;
  }
  .child {
    padding-left: 26px;
  }
  .child::before,
  .child:not(:last-child)::after {
    content: '';
    position: absolute;
    top: -9px;
    left: 12px;
    border-left: 4px solid var(--bank);
  }
  .child::before {
    width: 10px;
    height: 30px;
    border-bottom: 4px solid var(--bank);
    border-bottom-left-radius: 10px;
  }
  .child::after {
    bottom: 0;
  }
  .mark {
    padding: 5px;
    border: 1px solid var(--bank);
    border-radius: 4px;
    background: var(--sheet);
  }
  .mark.wait {
    border-color: var(--wait-mark);
    background: var(--wait-fill);
  }
  .mark.fail {
    border-color: var(--fail-mark);
    background: var(--fail-fill);
  }
  .round {
    border-radius: 50%;
  }
  .text {
    flex: 1;
  }
  small {
    display: block;
    font-size: 12px;
    line-height: 16px;
  }
</style>
