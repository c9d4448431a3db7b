<!-- @component The key, value and headers of the produce form. -->
<script lang="ts">
  import type { ApiError } from '../../api/client';
  import Field from '../../components/Field.svelte';
  import Icon from '../../components/Icon.svelte';
  import CodeEditor from '../../components/CodeEditor.svelte';
  import { checkValue, type Draft, type DraftPart } from './draft';

  let { draft = $bindable(), error }: { draft: Draft; error?: ApiError } = $props();

  const VALUE_ENCODINGS = [
    ['json', 'JSON'],
    ['text', 'Text'],
    ['base64', 'Base64'],
    ['null', 'Tombstone'],
  ] as const;

  function describeSchema({ decoded }: DraftPart): string | undefined {
    return (
      decoded &&
      `Unchanged, it keeps its stored bytes. If you change it, it is encoded with schema ${decoded.schemaId}.`
    );
  }
</script>

<div class="key">
  <Field
    label="Key"
    hint={describeSchema(draft.key)}
    error={error?.at('/records/0/key') ?? error?.at('/records/0/key_base64')}
  >
    <input
      class="mono"
      autocomplete="off"
      disabled={draft.key.encoding === 'null'}
      bind:value={draft.key.text}
    />
  </Field>
  <Field label="Key type">
    <select bind:value={draft.key.encoding}>
      <option value="optional">Text, null if empty</option><option value="text">Text</option><option
        value="base64"
      >
        Base64
      </option><option value="null">Null</option>
    </select>
  </Field>
</div>

<div>
  <div class="head">
    <b>Value</b>
    <div class="seg end" role="group" aria-label="Value type">
      {#each VALUE_ENCODINGS as [encoding, label] (encoding)}
        <button
          type="button"
          aria-pressed={draft.value.encoding === encoding}
          onclick={() => (draft.value.encoding = encoding)}
        >
          {label}
        </button>
      {/each}
    </div>
  </div>
  {#if draft.value.encoding === 'json'}
    <CodeEditor
      label="Value"
      rows={10}
      error={checkValue(draft) ?? error?.at('/records/0/value')}
      bind:value={draft.value.text}
    />
  {:else if draft.value.encoding === 'null'}
    <p class="mid">A tombstone has no value. In a compacted topic, it deletes its key.</p>
  {:else}
    <textarea class="mono" aria-label="Value" rows="10" bind:value={draft.value.text}></textarea>
  {/if}
  {#if draft.value.decoded}<p class="dim">{describeSchema(draft.value)}</p>{/if}
</div>

{#each draft.headers as header, index (header)}
  {const label = $derived(`header ${index + 1}`)}
  <div class="header">
    <input class="mono" aria-label="Name of {label}" placeholder="name" bind:value={header.name} />
    <input
      class="mono"
      aria-label="Value of {label}"
      placeholder="value"
      disabled={header.value.encoding === 'null'}
      bind:value={header.value.text}
    />
    <select aria-label="Type of {label}" bind:value={header.value.encoding}>
      <option value="text">Text</option><option value="base64">Base64</option><option value="null">
        Null
      </option>
    </select>
    <button
      class="square"
      type="button"
      aria-label="Remove {label}"
      onclick={() => draft.headers.splice(index, 1)}
    >
      <Icon name="close" />
    </button>
  </div>
{/each}
<div>
  <button
    class="btn small"
    type="button"
    onclick={() => draft.headers.push({ name: '', value: { encoding: 'text', text: '' } })}
  >
    <Icon name="plus" />Add a header
  </button>
</div>

<style>
  .key {
    display: grid;
    grid-template-columns: 1fr 160px;
    gap: 12px;
  }
  .header {
    display: grid;
    grid-template-columns: 1fr 1.5fr 92px auto;
    gap: 8px;
  }
  .head {
    align-items: end;
    margin-bottom: 6px;
  }
  textarea {
    width: 100%;
  }
</style>
