<!-- @component When a group or a processor catches up, and when it loses records: in sentences, or `short` for a list. -->
<script lang="ts">
  import { describeForecast, type Forecasted } from '../forecast';
  import Notice from './Notice.svelte';

  let { reader, short = false }: { reader: Forecasted; short?: boolean } = $props();

  const loses = $derived(reader.loss_in_ms !== null);
</script>

{#if short}
  <span class={['short', loses ? 'wait loss' : 'mid']} title={reader.forecast?.text}>
    {describeForecast(reader)}
  </span>
{:else if loses}
  <div>
    <Notice title="Records are at risk">
      {reader.forecast?.text}
      <span class="mid">Let it read faster, or raise the retention of the topic.</span>
    </Notice>
  </div>
{:else}
  <p class="lead">{reader.forecast?.text}</p>
{/if}

<style>
  div {
    margin-top: 16px;
  }
  .short {
    display: inline-block;
    min-width: 56px;
  }
  .loss {
    font-weight: 560;
  }
</style>
