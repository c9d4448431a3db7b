<!-- @component A form field for one place in the document: a selection if it has `options`, else a text. -->
<script lang="ts">
  import Field from '../../../components/Field.svelte';
  import { TEXT, type Codec } from './codecs';
  import type { Draft } from './draft.svelte';

  interface Props {
    draft: Draft;
    pointer: string;
    label: string;
    codec?: Codec;
    /** The values to choose from, with their labels. The first is the broker's default. */
    options?: Record<string, string>;
    /** The id of a list of suggestions. */
    list?: string;
    placeholder?: string;
    hint?: string;
    /** An error to show instead of what the broker says about `pointer`. */
    error?: string | false;
  }
  let { draft, pointer, label, codec = TEXT, options, list, placeholder, hint, error }: Props = $props();

  /** The text exactly as typed, which the field shows while the user is editing it. */
  let typed = $state<string>();
  let before: string | undefined;
  const stored = $derived(codec.toText(draft.get(pointer) ?? ''));

  function oninput({ currentTarget: { value } }: { currentTarget: { value: string } }) {
    if (typed === undefined) before = draft.get(pointer);
    typed = value;
    draft.set(pointer, codec.toJson(value, before));
  }
</script>

<Field {label} {hint} error={(error ?? draft.error?.at(pointer)) || undefined}>
  {#if options}
    <select value={stored || Object.keys(options)[0]} {oninput}>
      {#each Object.entries(options) as [value, text] (value)}<option {value}>{text}</option>{/each}
    </select>
  {:else}
    <input
      value={typed ?? stored}
      {list}
      {placeholder}
      autocomplete="off"
      autocapitalize="off"
      spellcheck="false"
      {oninput}
      onblur={() => (typed = undefined)}
    />
  {/if}
</Field>
