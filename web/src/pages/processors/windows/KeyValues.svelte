<!-- @component The running values of a processor without windows. -->
<script lang="ts">
  import PayloadText from '../../../components/PayloadText.svelte';
  import { NULL_KEY } from '../../../records/payload';
  import type { WindowValue } from './rows';

  let {
    values,
    selected,
    onselect,
  }: { values: WindowValue[]; selected?: WindowValue; onselect: (value: WindowValue) => void } = $props();

  const largest = $derived(Math.max(...values.map(({ level }) => Math.abs(level ?? 0))) || 1);
</script>

<ul aria-label="Values by key">
  {#each values as entry (entry.key)}
    <li>
      <button aria-current={entry === selected || undefined} onclick={() => onselect(entry)}>
        <b class="clip">
          {#if entry.key === NULL_KEY}<PayloadText payload={entry.key} />{:else}{entry.key}{/if}
        </b>
        <span class="level" style:width="{(100 * Math.abs(entry.level ?? 0)) / largest}%"></span>
        <code class="clip">{entry.value?.slice(0, 200)}</code>
      </button>
    </li>
  {/each}
</ul>

<style>
  ul {
    margin-top: 12px;
  }
  button {
    display: grid;
    grid-template-columns: minmax(64px, 1fr) 3fr 6fr;
    gap: 16px;
    align-items: center;
    width: 100%;
    height: var(--control);
    padding: 0 12px;
    border: 0;
    border-radius: 5px;
    background: none;
    text-align: left;
  }
  button:hover,
  [aria-current] {
    background: var(--sunk);
  }
  .level {
    height: 16px;
    border: 1px solid var(--bank);
    border-right: 2px solid var(--water);
    background: var(--water-fill);
  }
</style>
