<!-- @component One record, read with `format=text`. With a `topic` it also offers links to the stored record. -->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import { formatBytes, formatCount, quoteForShell } from '../format';
  import { href, recordHref, schemaHref } from '../links';
  import {
    byteLength,
    headersOf,
    keyOf,
    positionOf,
    storedValueOf,
    textOf,
    valueOf,
    type StoredRecord,
  } from '../records/payload';
  import { session } from '../state/session.svelte';
  import CopyButton from './CopyButton.svelte';
  import Icon from './Icon.svelte';
  import PayloadText from './PayloadText.svelte';
  import Time from './Time.svelte';
  import ValueView from './ValueView.svelte';

  interface Props {
    record: StoredRecord;
    topic?: string;
    onclose?: () => void;
    /** Additional buttons. */
    children?: Snippet;
  }
  let { record, topic, onclose, children }: Props = $props();

  const VIEWS = [
    ['fields', 'Value'],
    ['headers', 'Headers'],
    ['key', 'Key'],
    ['raw', 'Raw'],
    ['hex', 'Hex'],
  ] as const;
  const PARTS = ['key', 'value'] as const;

  let view = $state<(typeof VIEWS)[number][0]>('fields');
  const key = $derived(keyOf(record));
  const value = $derived(valueOf(record));
  const stored = $derived(storedValueOf(record));
  const headers = $derived(headersOf(record));
  const address = $derived(
    `${location.origin}/v1/topics/${topic}/partitions/${record.partition}/records/${record.offset}`,
  );
</script>

<article class="sheet" aria-label="Record">
  <header>
    <h2 class="num">Partition {record.partition}, offset {formatCount(record.offset)}</h2>
    <div class="facts">
      <Time ms={record.timestamp} />
      <span>{formatBytes(byteLength(stored))}</span>
      <span>key <PayloadText payload={key} limit={64} /></span>
      {#each PARTS as part (part)}
        {const id = $derived(record[`${part}_schema_id`])}
        {#if id !== undefined}
          <span>
            {#if topic}<a class="link" href={schemaHref(topic, part, id)}>{part} schema {id}</a>
            {:else}{part} schema {id}{/if}
            <code>{record[`${part}_message`]}</code>
          </span>
        {/if}
      {/each}
    </div>
    {#each PARTS as part (part)}
      {const error = $derived(record[`${part}_error`])}
      {#if error}<p class="fail">The {part} cannot be decoded: {error}</p>{/if}
    {/each}
    {#if onclose}<button class="square" aria-label="Close record" onclick={onclose}>
        <Icon name="close" />
      </button>{/if}
  </header>
  <div class="tabs">
    {#each VIEWS as [id, label] (id)}
      <button type="button" aria-current={view === id || undefined} onclick={() => (view = id)}>
        {label}
        {#if id === 'headers'}<span class="dim">{headers.length}</span>{/if}
      </button>
    {/each}
  </div>
  <!-- svelte-ignore a11y_no_noninteractive_tabindex (the keyboard must be able to scroll it) -->
  <div class="body" role="group" aria-label="Content" tabindex="0">
    {#key `${positionOf(record)} ${view}`}
      {#if view === 'headers'}
        <ol>
          {#each headers as [name, payload], index (index)}
            <li>
              <span class="dim"><PayloadText payload={name} /></span>
              <span><PayloadText {payload} limit={4096} /></span>
            </li>
          {:else}
            <li class="dim">No headers</li>
          {/each}
        </ol>
      {:else if view === 'key'}
        {#if key}<ValueView payload={key} />{:else}<PayloadText payload={key} />{/if}
      {:else}
        <ValueView payload={view === 'hex' ? stored : value} {view} />
      {/if}
    {/key}
  </div>
  <footer class="actions">
    {#if record.value_text !== undefined || !record.value_base64}
      <CopyButton text={textOf(value)} label="Copy value" />
    {/if}
    {#if record.value_base64}<CopyButton text={record.value_base64} label="Copy Base64" />{/if}
    {#if topic}
      <CopyButton
        text={location.origin + recordHref(topic, record.partition, record.offset)}
        label="Copy link"
      />
      <CopyButton text="curl {quoteForShell(address)}{session.curlLogin}" label="Copy as curl" />
      {#if stored}<a
          class="btn small"
          href="{address}?raw"
          download="{topic}-{record.partition}-{record.offset}"
        >
          Download
        </a>{/if}
      <a class="btn small" href={href('produce', undefined, { topic, record: positionOf(record) })}>
        Produce again
      </a>
    {/if}
    {@render children?.()}
  </footer>
</article>

<style>
  article {
    position: relative;
    min-width: 0;
    overflow-wrap: anywhere;
  }
  header {
    padding: 12px 48px 0 16px;
  }
  h2 {
    font-size: 15px;
  }
  .square {
    position: absolute;
    top: 6px;
    right: 6px;
  }
  .facts {
    gap: 2px 16px;
    margin-top: 2px;
    font-size: 12px;
  }
  .tabs {
    gap: 18px;
    margin-top: 8px;
    padding: 0 16px;
  }
  .body {
    max-height: 44vh;
    padding: 12px 16px;
    overflow: auto;
    outline-offset: -2px;
  }
  ol {
    display: grid;
    grid-template-columns: fit-content(50%) minmax(0, 1fr);
    gap: 2px 16px;
  }
  li {
    display: grid;
    grid-column: 1 / -1;
    grid-template-columns: subgrid;
  }
  footer {
    padding: 12px 16px;
    border-top: 1px solid var(--line);
  }
</style>
