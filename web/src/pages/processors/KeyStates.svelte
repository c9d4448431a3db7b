<!-- @component The keys of a stateful processor with their timers, and the whole state of the selected key. -->
<script lang="ts">
  import CursorButtons from '../../components/CursorButtons.svelte';
  import Loaded from '../../components/Loaded.svelte';
  import PayloadText from '../../components/PayloadText.svelte';
  import QueryFilter from '../../components/QueryFilter.svelte';
  import State from '../../components/State.svelte';
  import Time from '../../components/Time.svelte';
  import ValueView from '../../components/ValueView.svelte';
  import { unquote } from '../../records/json';
  import { Resource } from '../../state/resource.svelte';
  import { router } from '../../state/router.svelte';
  import KeyTable from './KeyTable.svelte';
  import { readState, type Processor } from './requests';
  import { describeDistance, sinkTasks } from './stages';

  let { name, processor }: { name: string; processor: Processor } = $props();

  const KEYS_PER_PAGE = 10;

  const search = $derived(router.query('prefix'));
  const isWhole = $derived(Boolean(router.query('whole')));
  const cursor = $derived(router.query('cursor'));
  /** The selected key. The URL has it as JSON, because a key can be empty. */
  const chosen = $derived(router.query('key'));

  const resource = new Resource(async () => {
    const key = chosen && unquote(chosen);
    const [page, own] = await Promise.all([
      readState(name, { [isWhole ? 'key' : 'prefix']: search, cursor, limit: KEYS_PER_PAGE }),
      key === undefined ? undefined : readState(name, { key }),
    ]);
    const [entry] = (own ?? page).entries;
    return { ...page, key: key ?? entry?.key, entry };
  }, 1000);

  const streamTimes = $derived(sinkTasks(processor).flatMap((task) => task.stream_time ?? []));
</script>

<div class="filters">
  <QueryFilter parameter="prefix" label={isWhole ? 'Key' : 'Start of the key'} />
  <label class="check">
    <input
      type="checkbox"
      checked={isWhole}
      onchange={() => router.setQuery({ whole: isWhole ? undefined : 1, cursor: undefined })}
    /> Whole key
  </label>
  {#if streamTimes.length > 0}<p class="mid">
      Stream time <b><Time ms={Math.max(...streamTimes)} /></b>
    </p>{/if}
</div>

<Loaded {resource} what="the state">
  {#snippet children({ entries, next_cursor, key, entry })}
    <div class="two">
      <div>
        {#if entries.length > 0}
          <KeyTable
            {entries}
            selected={key}
            linkTo={(key) => router.withQuery({ key: JSON.stringify(key) })}
          />
        {:else}
          <State
            kind="empty"
            title={search ? `No key ${isWhole ? 'is' : 'starts with'} this text` : 'No keys'}
            text="A key is here while it has a state or a timer."
          />
        {/if}
        <CursorButtons next={next_cursor} what="keys" />
      </div>
      {#if key !== undefined}
        <div class="sheet" role="region" aria-label="Selected key">
          <h2><PayloadText payload={key} limit={1000} /></h2>
          {#if entry}
            <h3 class="dim">Timer</h3>
            {#if typeof entry.timer === 'number'}
              <p>
                <b><Time ms={entry.timer} /></b>
                <span class="mid">{describeDistance(entry.timer, streamTimes)}</span>
              </p>
            {:else}<p class="mid">This key has no timer.</p>{/if}
            <h3 class="dim">State</h3>
            {#if entry.value_text}<ValueView payload={entry.value_text} />
            {:else}<p class="mid">{entry.error ?? 'This key has only a timer.'}</p>{/if}
          {:else}<p class="mid">This key has no state and no timer.</p>{/if}
        </div>
      {/if}
    </div>
  {/snippet}
</Loaded>

<style>
  .filters {
    margin: 0;
  }
  .filters p {
    margin-left: auto;
  }
  .two {
    gap: 16px 24px;
    align-items: start;
  }
  [role='region'] {
    padding: 16px 20px;
  }
  h2 :global(.mono) {
    font-size: 15px;
  }
  h3 {
    margin-top: 12px;
    font-size: 12px;
    font-weight: 500;
  }
  b + span {
    margin-left: 8px;
  }
</style>
