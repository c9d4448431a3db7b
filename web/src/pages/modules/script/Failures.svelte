<!-- @component The records and timers on which a script fails, one at a time. -->
<script lang="ts">
  import PageButtons from '../../../components/PageButtons.svelte';
  import RecordAt from '../../../components/RecordAt.svelte';
  import { formatDateTime } from '../../../format';
  import { recordHref } from '../../../links';
  import type { Failure } from './runs';

  let { failures }: { failures: Failure[] } = $props();

  let page = $state(0);
  const failure = $derived(failures[page] ?? failures[0]);
</script>

{#if failure}
  {const { topic = '', partition = 0, offset = 0, timer, reason } = $derived(failure)}
  <div role="group" aria-label="Failures">
    <div class="head">
      {#if typeof timer === 'number'}
        <h2 class="num">The timer at {formatDateTime(timer)} fails</h2>
      {:else}
        <h2>A record that fails</h2>
        <a class="link" href={recordHref(topic, partition, offset)}>Open in {topic}</a>
      {/if}
    </div>
    <p class="fail">{reason}</p>
    {#if typeof timer !== 'number'}<RecordAt {topic} {partition} {offset} />{/if}
    <PageButtons bind:page size={1} total={failures.length} what="failures" />
  </div>
{/if}

<style>
  .head {
    margin-bottom: 4px;
  }
  p {
    margin-bottom: 8px;
    overflow-wrap: anywhere;
  }
</style>
