<!-- @component A value with every digit as stored. Of a large value it shows the start, and more on demand. -->
<script lang="ts">
  import { formatBytes, formatDateTime } from '../format';
  import { indentJson, jsonError, readFields, tokenize } from '../records/json';
  import { byteLength, firstBytes, hexDump, type Payload } from '../records/payload';
  import PayloadText from './PayloadText.svelte';

  interface Props {
    payload: Payload;
    view?: 'fields' | 'raw' | 'hex';
    /** Names of top-level fields to highlight. */
    marked?: string[];
  }
  let { payload, view = 'fields', marked = [] }: Props = $props();

  const PART = 16 * 1024;
  /** Matches integers that are probably timestamps: milliseconds between the years 2001 and 2065. */
  const TIMESTAMP = /^[12]\d{12}$/;

  let limit = $state(PART);
  const text = $derived(typeof payload === 'string' && view !== 'hex' ? payload : undefined);
  const cut = $derived((text?.length ?? byteLength(payload)) > limit);
  const json = $derived(view === 'fields' && text && !cut && !jsonError(text) ? text : undefined);
  const fields = $derived(json?.trimStart().startsWith('{') ? readFields(json) : []);

  function isLiteral(value: string): boolean {
    const [first] = tokenize(value);
    return first?.kind === 'literal';
  }
</script>

{#if !payload}
  <p>
    <PayloadText {payload} />
    <span class="dim">{payload === null ? 'A tombstone: it has no value.' : 'The value has 0 bytes.'}</span>
  </p>
{:else if fields.length > 0}
  <dl class="mono">
    {#each fields as field, index (index)}
      <dt class="dim">{field.name}</dt>
      <dd>
        <span class={['text', { water: isLiteral(field.text), marked: marked.includes(field.name) }]}>
          {indentJson(field.text)}
        </span>
        {#if TIMESTAMP.test(field.text)}<span class="when dim nb">
            {formatDateTime(Number(field.text))}
          </span>{/if}
      </dd>
    {/each}
  </dl>
{:else}
  <pre>{json ? indentJson(json) : (text?.slice(0, limit) ?? hexDump(firstBytes(payload, limit)))}</pre>
{/if}
{#if cut}
  <p class="actions">
    <button class="btn small" type="button" onclick={() => (limit += 4 * PART)}>Show more</button>
    <span class="dim">This is the start of {formatBytes(byteLength(payload))}.</span>
  </p>
{/if}

<style>
  dl {
    display: grid;
    grid-template-columns: fit-content(40%) minmax(0, 1fr);
    column-gap: 16px;
    line-height: 22px;
    overflow-wrap: anywhere;
  }
  .text {
    white-space: pre-wrap;
  }
  .marked {
    margin: 0 -3px;
    padding: 1px 3px;
    border-radius: 2px;
    background: var(--change-fill);
  }
  .when {
    font-family: var(--sans);
  }
  .actions {
    position: sticky;
    bottom: -12px;
    padding: 8px 0;
    background: var(--sheet);
  }
</style>
