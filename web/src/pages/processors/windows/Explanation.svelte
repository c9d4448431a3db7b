<!-- @component Which records and modules made the value of a window, and whether they give the same value again. -->
<script lang="ts">
  import type { Schemas } from '../../../api/client';
  import { ifFound } from '../../../api/reads';
  import Problem from '../../../components/Problem.svelte';
  import ValueView from '../../../components/ValueView.svelte';
  import { formatCount, plural } from '../../../format';
  import { href, recordHref } from '../../../links';
  import { formatGroupKey, positionOf } from '../../../records/payload';
  import { Resource } from '../../../state/resource.svelte';
  import { explainWindow } from '../requests';
  import { stageThatWrites } from '../stages';
  import Arrivals from './Arrivals.svelte';
  import type { LateRecord, WindowValue } from './rows';
  import { formatSpan } from './time';

  let {
    name,
    document,
    window,
    late,
  }: { name: string; document: Schemas['ProcessorDocument']; window: WindowValue; late: LateRecord[] } =
    $props();

  /**
   * The refresh interval of the explanation. The broker reads the records again for each one, so it is not
   * requested on every change.
   */
  const REFRESH_MS = 5000;

  const { key, start, open } = $derived(window);
  const resource = new Resource(
    async () => (await ifFound(explainWindow(name, key, document.window && start))) ?? null,
    REFRESH_MS,
  );
  const explanation = $derived(resource.value);
  let linksMax = $state(10);
</script>

<div class="sheet" role="region" aria-label="Explanation">
  <div>
    <div class="head">
      <h2 class="num">{formatGroupKey(key)}{document.window ? `, ${formatSpan(window)}` : ''}</h2>
      {#if document.window}<span class={['tag', { on: open }]}>{open ? 'open' : 'closed'}</span>{/if}
    </div>
    <div class="value">
      <span class="dim">value</span>
      <div><ValueView payload={explanation?.value ?? window.value ?? null} /></div>
    </div>
    {#if explanation?.offsets.length}<Arrivals
        counted={explanation.offsets.map(({ time }) => time)}
        late={late.map(({ time }) => time)}
        span={document.window && window}
      />{/if}
  </div>
  <div class="stack">
    <Problem error={resource.error} />
    {#if explanation}
      <div>
        <h3>
          {explanation.truncated || explanation.expired ? 'At least ' : ''}{plural(
            explanation.offsets.length,
            'record',
          )} made this value
        </h3>
        <!-- The rows between two stages are deleted when they have been read. -->
        {@render links(explanation.offsets.filter(({ topic }) => !stageThatWrites(topic)))}
      </div>
      {#each explanation.modules as { module, digest }, index (index)}
        <p class="mid">
          Through <a class="link" href={href('modules', module)}>{module}</a>
          <code title={digest}>{digest.slice(0, 15)}</code>
        </p>
      {/each}
      {#if explanation.matches === null}
        <p class="mid">
          The broker cannot compute it again: {explanation.expired
            ? 'some records are deleted'
            : 'there are too many records'}.
        </p>
      {:else if explanation.matches}
        <p class="water">Computed again, they give the same value.</p>
      {:else}
        <p class="wait">
          Computed again with the current steps and modules, they give <code>{explanation.recomputed}</code>.
        </p>
      {/if}
      <div><button class="btn small" onclick={() => resource.refresh()}>Compute again</button></div>
    {:else if explanation === null}
      <p class="mid">
        This window has left the processor's state, so the broker no longer knows its records.
        {#if window.row}<a
            class="link"
            href={recordHref(document.sink.topic, window.row.partition, window.row.offset)}
          >
            Open its last row
          </a>{/if}
      </p>
    {/if}
    {#if document.late && late.length > 0}
      {const { topic } = $derived(document.late)}
      <div>
        <h3 class="wait">{plural(late.length, 'record')} from this time came late</h3>
        {@render links(late.map(({ record }) => ({ ...record, topic })))}
      </div>
    {/if}
  </div>
</div>

{#snippet links(records: Schemas['GroupPlace'][])}
  <p class="actions num">
    {#each records.slice(0, linksMax) as record, index (index)}<a
        class="link"
        title={record.topic}
        href={recordHref(record.topic, record.partition, record.offset)}
      >
        {positionOf(record)}
      </a>{/each}
    {#if records.length > linksMax}<button class="btn small" onclick={() => (linksMax = Infinity)}>
        {formatCount(records.length - linksMax)} more
      </button>{/if}
  </p>
{/snippet}

<style>
  .sheet {
    display: grid;
    grid-template-columns: minmax(0, 1fr) 320px;
    gap: 16px 40px;
    min-height: 190px;
    padding: 16px 20px;
  }
  .head {
    margin-bottom: 4px;
  }
  .value {
    display: flex;
    align-items: baseline;
    gap: 12px;
  }
  .value span {
    flex: none;
  }
  .stack {
    gap: 8px;
  }
  .actions {
    gap: 0 10px;
    line-height: 24px;
  }
  @media (max-width: 1180px) {
    .sheet {
      grid-template-columns: minmax(0, 1fr);
    }
  }
</style>
