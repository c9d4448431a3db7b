<!-- @component Runs SQL. The address has the text, but only the user starts it: a link must not change anything. -->
<script lang="ts">
  import { onDestroy, untrack } from 'svelte';
  import type { Schemas } from '../../api/client';
  import CodeEditor from '../../components/CodeEditor.svelte';
  import CopyButton from '../../components/CopyButton.svelte';
  import Icon from '../../components/Icon.svelte';
  import PageTitle from '../../components/PageTitle.svelte';
  import State from '../../components/State.svelte';
  import Warnings from '../../components/Warnings.svelte';
  import { quoteForShell } from '../../format';
  import { Resource } from '../../state/resource.svelte';
  import { router } from '../../state/router.svelte';
  import { session } from '../../state/session.svelte';
  import { loadCatalog } from './catalog';
  import CatalogList from './CatalogList.svelte';
  import DoneList from './DoneList.svelte';
  import { Run } from './run.svelte';
  import RunView from './RunView.svelte';
  import SaveDialog from './SaveDialog.svelte';
  import { isQuery, lastStatement, rangeOf, withoutLive } from './text';

  const STARTS = { earliest: 'the beginning', 'tail:100': 'the last 100 records', latest: 'now' };
  /** The maximum length of the page's URL. Proxies reject longer ones. */
  const ADDRESS_LENGTH_MAX = 8000;
  /** The delay before the URL is updated. Browsers limit how often a page may change its URL. */
  const ADDRESS_DELAY_MS = 400;

  const catalog = new Resource(loadCatalog, 15_000);
  const linked = $derived(router.query('sql') ?? '');
  const from = $derived(router.query('from'));
  let text = $state('');
  /** The text in the address, if this page has put it there. */
  let written: string | undefined;
  /**
   * The current run. `text` is the editor's text when the run started, and `shift` converts a position in the
   * request to one in that text.
   */
  let current = $state.raw<{ run: Run; text: string; shift: number; isPlan: boolean }>();
  let saved = $state.raw<Schemas['SqlLine'][]>([]);
  let saving = $state(false);
  let runButton: HTMLElement;

  const last = $derived(lastStatement(text));
  const fitsAddress = $derived(router.withQuery({ sql: text }).length <= ADDRESS_LENGTH_MAX);
  const marked = $derived.by(() => {
    const range = current?.text === text && rangeOf(current.run.request.sql, current.run.error?.problem);
    const shift = current?.shift ?? 0;
    return range ? { from: range.from + shift, to: range.to + shift } : undefined;
  });
  const changedCatalog = $derived(Boolean(current?.run.result?.done.length || current?.run.error));
  const curl = $derived(
    `curl -N ${quoteForShell(`${location.origin}/v1/sql${from ? `?from=${encodeURIComponent(from)}` : ''}`)}` +
      `${session.curlLogin} -H 'Content-Type: application/sql' --data-raw ${quoteForShell(text)}`,
  );

  $effect.pre(() => {
    if (linked === written) return;
    written = undefined;
    text = linked.replace(/^\uFEFF/, '').replace(/\r\n?/g, '\n');
    untrack(() => show(undefined));
    // On a narrow screen, the links are below the result.
    scrollTo(0, 0);
  });

  $effect(() => {
    void text;
    const timer = setTimeout(writeAddress, ADDRESS_DELAY_MS);
    return () => clearTimeout(timer);
  });

  $effect(() => {
    if (changedCatalog) untrack(() => catalog.refresh());
  });

  onDestroy(() => current?.run.stop());

  function writeAddress() {
    written = fitsAddress ? text : '';
    router.setQuery({ sql: written }, { replace: true });
  }

  function show(next: typeof current) {
    current?.run.stop();
    current = next;
    saved = [];
  }

  function start(sql: string, shift = 0) {
    // A second click must not send an INSERT twice.
    if (!last.text || (current?.run.state === 'running' && !current.run.result)) return;
    writeAddress();
    const isPlan = lastStatement(sql).words[0] === 'EXPLAIN';
    show({ run: new Run({ sql, from }), text, shift, isPlan });
  }

  /** Explains the last statement. Only that statement is sent, because the broker would run the others. */
  function explain() {
    const prefix = last.words[0] === 'EXPLAIN' ? '' : 'EXPLAIN ';
    start(prefix + last.text, last.from - prefix.length);
  }

  function stop() {
    current?.run.stop();
    runButton.focus();
  }

  function onsaved(lines: Schemas['SqlLine'][]) {
    saved = lines;
    catalog.refresh();
  }

  async function loadLanguage() {
    const { sql } = await import('./language');
    return sql(
      () => catalog.value,
      () => start(text),
    );
  }
</script>

<PageTitle title="SQL">
  <p>
    Query any topic, and join streams and tables. With <code>LIVE</code> before a query, its result stays up to
    date.
  </p>
</PageTitle>

<div class="page">
  <div class="stack">
    <div>
      <CodeEditor bind:value={text} label="SQL" rows={7} language={loadLanguage} {marked} />
      <div class="actions buttons">
        <button
          class="btn go"
          title="Ctrl Enter"
          aria-keyshortcuts="Control+Enter"
          disabled={!last.text}
          bind:this={runButton}
          onclick={() => start(text)}
        >
          <Icon name="play" />Run
        </button>
        <button class="btn" disabled={current?.run.state !== 'running'} onclick={stop}>Stop</button>
        <label class="check">
          Read streams from
          <select
            value={from ?? ''}
            onchange={(event) => router.setQuery({ from: event.currentTarget.value }, { replace: true })}
          >
            <option value="">the default</option>
            {#each Object.entries(STARTS) as [value, name] (value)}<option {value}>{name}</option>{/each}
            {#if from && !Object.hasOwn(STARTS, from)}<option>{from}</option>{/if}
          </select>
        </label>
        <div class="actions more">
          <button class="btn small" disabled={!last.text} onclick={explain}>Explain</button>
          <button class="btn small" disabled={!isQuery(last)} onclick={() => (saving = true)}>
            Save as
          </button>
          <CopyButton label="Copy as curl" text={curl} />
        </div>
      </div>
      {#if !fitsAddress}<p class="dim">This text is too long for the address, so a reload loses it.</p>{/if}
    </div>
    <DoneList lines={saved.filter((line) => line.type === 'done')} />
    <Warnings causes={saved.flatMap((line) => (line.type === 'warning' ? (line.detail ?? []) : []))} />
    {#if current}
      {#key current}<RunView run={current.run} isPlan={current.isPlan} />{/key}
    {:else}
      <State
        kind="empty"
        title="Nothing has run yet"
        text="Write a query, or choose an example. Ctrl Enter runs it, and Ctrl Space suggests names."
      />
    {/if}
  </div>
  <CatalogList {catalog} />
</div>

{#if saving}
  {const result = $derived(current?.text === text && !current.isPlan ? current.run.result : undefined)}
  {const kind = $derived(last.words[0] === 'LIVE' ? 'materialized view' : result?.kind)}
  <SaveDialog
    query={withoutLive(last.text)}
    kind={kind ?? (last.words.includes('GROUP') ? 'table' : 'stream')}
    {from}
    {onsaved}
    onclose={() => (saving = false)}
  />
{/if}

<style>
  .page {
    display: grid;
    grid-template-columns: minmax(0, 1fr) 232px;
    gap: 32px;
    margin-top: 20px;
  }
  .buttons {
    margin-top: 12px;
  }
  label {
    margin-left: 8px;
  }
  select {
    max-width: 200px;
  }
  .more {
    margin-left: auto;
  }
  @media (max-width: 1180px) {
    .page {
      grid-template-columns: minmax(0, 1fr);
    }
  }
  @media (max-width: 760px) {
    label,
    .more {
      margin-left: 0;
    }
  }
</style>
