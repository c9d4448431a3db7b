<!-- @component The values of an aggregating processor by key and time, and the explanation of the selected one. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import Loaded from '../../../components/Loaded.svelte';
  import PageButtons from '../../../components/PageButtons.svelte';
  import State from '../../../components/State.svelte';
  import { formatCount } from '../../../format';
  import { Resource } from '../../../state/resource.svelte';
  import { router } from '../../../state/router.svelte';
  import { STATE_ENTRIES_MAX, type Processor } from '../requests';
  import { sinkTasks } from '../stages';
  import Explanation from './Explanation.svelte';
  import KeyValues from './KeyValues.svelte';
  import WindowChart from './WindowChart.svelte';
  import { windowReader } from './reader';
  import { chooseWindow, currentInSink, isInState, rowsOf } from './rows';
  import { timingOf } from './time';

  let { name, processor }: { name: string; processor: Processor } = $props();

  const KEYS_PER_PAGE = 10;

  const document = untrack(() => processor.document);
  const timing = document.window && timingOf(document.window);
  const read = $derived(windowReader(name, document));
  const prefix = $derived(router.query('prefix'));
  const resource = new Resource(() => read(prefix), 1000);
  let page = $state(0);

  const streamTime = $derived(Math.max(...sinkTasks(processor).map((task) => task.stream_time ?? -Infinity)));
  const partial = $derived(resource.value?.state.length === STATE_ENTRIES_MAX);
  const rows = $derived.by(() => {
    const { written = [], state = [], late = [] } = resource.value ?? {};
    const older = currentInSink(written, state, { timing, streamTime, isPartial: partial });
    return rowsOf([...older, ...state], late).filter(({ key }) => key.startsWith(prefix ?? ''));
  });
  const shown = $derived(rows.slice(page * KEYS_PER_PAGE, (page + 1) * KEYS_PER_PAGE));
  const row = $derived(
    rows.find(({ key }) => JSON.stringify(key) === router.query('key')) ??
      shown.find(({ windows }) => windows.some(isInState)) ??
      shown[0],
  );
  const selected = $derived(
    row?.windows.find(({ start }) => String(start) === router.query('window')) ??
      chooseWindow(row?.windows ?? []),
  );

  /** Selects a window. The URL has its key as JSON, because a key can be empty. */
  function select({ key, start }: { key: string; start: number }, replace = false) {
    router.setQuery({ key: JSON.stringify(key), window: start }, { replace });
  }
</script>

{#snippet search()}
  <input
    type="search"
    aria-label="Start of the key"
    placeholder="Start of the key"
    value={prefix}
    oninput={(event) => router.setQuery({ prefix: event.currentTarget.value }, { replace: true })}
  />
{/snippet}

<Loaded {resource} what="the windows">
  <div>
    {#if timing}
      <WindowChart
        rows={shown}
        {timing}
        {streamTime}
        {selected}
        hasLate={Boolean(document.late)}
        onselect={select}
        {search}
      />
    {:else}
      {@render search()}
      <KeyValues values={shown.flatMap(({ windows }) => windows)} {selected} onselect={select} />
    {/if}
    <PageButtons bind:page size={KEYS_PER_PAGE} total={rows.length} what="keys" />
    {#if partial}<p class="dim">
        This page reads the {formatCount(STATE_ENTRIES_MAX)} largest values of the state. Search to find other keys.
      </p>{/if}
  </div>
  {#if row && selected}
    {const late = $derived(
      row.late.filter(
        ({ time }) => time >= selected.start && time < selected.end + Number(timing?.containsEnd),
      ),
    )}
    {#key `${selected.start} ${selected.key}`}<Explanation {name} {document} window={selected} {late} />{/key}
  {:else}
    <State
      kind="empty"
      title={prefix ? 'No key starts with this text' : 'No values yet'}
      text="A value appears with the first record of its key."
    />
  {/if}
</Loaded>
