<!-- @component Keys of a stateful processor, each with the start of its state and its timer. -->
<script lang="ts">
  import PayloadText from '../../components/PayloadText.svelte';
  import Scroller from '../../components/Scroller.svelte';
  import Time from '../../components/Time.svelte';
  import type { StateEntry } from './requests';

  let {
    entries,
    selected,
    linkTo,
  }: { entries: StateEntry[]; selected?: string; linkTo?: (key: string) => string } = $props();
</script>

<Scroller label="Keys">
  <table>
    <thead>
      <tr><th>Key</th><th class={['state', { opt: linkTo }]}>State</th><th class="timer">Timer</th></tr>
    </thead>
    <tbody>
      {#each entries as { key, value_text, timer }, index (index)}
        <tr aria-current={key === selected || undefined}>
          <td class="clip">
            {#if linkTo}<a class="link" href={linkTo(key)}><PayloadText payload={key} /></a>
            {:else}<PayloadText payload={key} />{/if}
          </td>
          <td class={['clip', { opt: linkTo }]} title={value_text?.slice(0, 1000)}>
            {#if value_text}<PayloadText payload={value_text} />{:else}<span class="dim">none</span>{/if}
          </td>
          <td class="clip">
            {#if typeof timer === 'number'}<Time ms={timer} />{:else}<span class="dim">none</span>{/if}
          </td>
        </tr>
      {/each}
    </tbody>
  </table>
</Scroller>

<style>
  table {
    table-layout: fixed;
  }
  .state {
    width: 40%;
  }
  .timer {
    width: 168px;
  }
  [aria-current] {
    background: var(--sunk);
  }
</style>
