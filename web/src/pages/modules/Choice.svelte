<!-- @component A part of a sentence that the user can change: a selection, or a text without `options`. It goes into the address. -->
<script lang="ts" module>
  export type Option = [value: string, label: string];
</script>

<script lang="ts">
  import { router } from '../../state/router.svelte';

  let props: { name: string; label: string; value: string | number; options?: Option[] } = $props();

  // Other inputs must not overwrite a text while the user types it.
  const value = $derived(String(props.value));
  const { name, label, options } = $derived(props);

  /**
   * Puts the choice into the URL and clears the selection and the position, which mean nothing in the new
   * results.
   */
  function onchange({ currentTarget }: { currentTarget: HTMLInputElement | HTMLSelectElement }) {
    router.setQuery({ [name]: currentTarget.value, cell: undefined, until: undefined, clock: undefined });
  }
</script>

{#if options}
  <select {name} aria-label={label} {value} {onchange}>
    {#each options as [value, text] (value)}<option {value}>{text}</option>{/each}
    {#if !options.some(([option]) => option === value)}<option {value}>{value}</option>{/if}
  </select>
{:else}
  <input
    class="mono"
    {name}
    aria-label={label}
    spellcheck="false"
    autocomplete="off"
    size={value.length}
    {value}
    {onchange}
  />
{/if}

<style>
  select,
  input {
    field-sizing: content;
    appearance: none;
    max-width: calc(100vw - 48px);
    min-height: 24px;
    padding: 0;
    border: 0;
    border-bottom: 1px dashed var(--edge);
    border-radius: 0;
    background: var(--ground);
    color: var(--ink);
    font-weight: 550;
    line-height: 22px;
  }
  input {
    min-width: 24px;
    max-width: min(60ch, 100vw - 48px);
    font-size: 13px;
  }
  select {
    cursor: pointer;
  }
  :is(select, input):hover {
    border-bottom-style: solid;
    color: var(--water);
  }
  :is(select, input):focus-visible {
    outline-offset: 2px;
  }
</style>
