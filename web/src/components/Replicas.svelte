<!-- @component The nodes that have a copy of a partition, and which of them is the leader or not in sync. -->
<script lang="ts">
  import type { Schemas } from '../api/client';

  let { partition }: { partition: Pick<Schemas['Partition'], 'leader' | 'replicas' | 'isr'> } = $props();
</script>

{#each partition.replicas as node (node)}
  {#if node === partition.leader}
    <b class="tag on">{node} leader</b>
  {:else if partition.isr.includes(node)}
    <span class="tag">{node}</span>
  {:else}
    <span class="tag behind">{node} not in sync</span>
  {/if}
{/each}

<style>
  .tag {
    margin-right: 4px;
  }
  .behind {
    border-color: var(--wait-mark);
    color: var(--wait);
  }
</style>
