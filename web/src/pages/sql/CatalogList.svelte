<!-- @component Examples, and the streams, tables, views, topics and persistent queries that the user may see. -->
<script lang="ts">
  import Loaded from '../../components/Loaded.svelte';
  import Status from '../../components/Status.svelte';
  import { formatCount } from '../../format';
  import { href } from '../../links';
  import type { Resource } from '../../state/resource.svelte';
  import type { Catalog } from './catalog';
  import { examplesFor } from './examples';
  import SourceColumns from './SourceColumns.svelte';

  let { catalog: resource }: { catalog: Resource<Catalog> } = $props();

  const HEADINGS = {
    stream: 'Streams',
    table: 'Tables',
    'materialized view': 'Materialized views',
    view: 'Views',
    topic: 'Topics',
  };
  const STATES = { RUNNING: 'running', PAUSED: 'idle', FAILED: 'failed' } as const;
  const SHOWN_MAX = 12;

  let filter = $state('');
  let opened = $state<string>();

  function matching<Item extends { name: string }>(items: Item[]): Item[] {
    return items.filter(({ name }) => name.toLowerCase().includes(filter.trim().toLowerCase()));
  }
</script>

{#snippet rest(count: number)}
  {#if count > SHOWN_MAX}<li class="dim">and {formatCount(count - SHOWN_MAX)} more</li>{/if}
{/snippet}

<aside class="stack" aria-label="Examples and names">
  <Loaded {resource} what="the names">
    {#snippet children(catalog)}
      {const queries = $derived(matching(catalog.queries))}
      <div>
        <h2>Examples</h2>
        <ul>
          {#each examplesFor(catalog.sources.map(({ name }) => name)) as { title, sql } (title)}
            <li><a class="item water" href={href('sql', undefined, { sql })}>{title}</a></li>
          {/each}
        </ul>
      </div>
      {#if catalog.sources.length > SHOWN_MAX || filter}
        <input
          type="search"
          aria-label="Filter the names"
          placeholder="Filter the names"
          bind:value={filter}
        />
      {/if}
      {#each Object.entries(HEADINGS) as [kind, heading] (kind)}
        {const sources = $derived(matching(catalog.sources.filter((source) => source.kind === kind)))}
        {#if sources.length > 0}
          <div>
            <h2>{heading}</h2>
            <ul aria-label={heading}>
              {#each sources.slice(0, SHOWN_MAX) as source (source.name)}
                {const isOpen = $derived(opened === source.name)}
                <li>
                  <button
                    class="item"
                    title={source.name}
                    aria-expanded={isOpen}
                    onclick={() => (opened = isOpen ? undefined : source.name)}
                  >
                    <span class="clip">{source.name}</span>
                  </button>
                  {#if isOpen}<SourceColumns {catalog} {source} />{/if}
                </li>
              {/each}
              {@render rest(sources.length)}
            </ul>
          </div>
        {/if}
      {/each}
      {#if queries.length > 0}
        <div>
          <h2>Queries</h2>
          <ul aria-label="Queries">
            {#each queries.slice(0, SHOWN_MAX) as { name, state } (name)}
              <li>
                <a class="item" title={name} href={href('processors', name)}>
                  <span class="clip">{name}</span>
                  <small class="dim nb"><Status kind={STATES[state]} text={state.toLowerCase()} /></small>
                </a>
              </li>
            {/each}
            {@render rest(queries.length)}
          </ul>
        </div>
      {/if}
    {/snippet}
  </Loaded>
</aside>

<style>
  h2 {
    margin-bottom: 2px;
  }
  .item {
    display: flex;
    align-items: center;
    justify-content: space-between;
    gap: 8px;
    width: calc(100% + 16px);
    height: var(--control-small);
    margin-inline: -8px;
    padding: 0 8px;
    border: 0;
    border-radius: 5px;
    background: none;
  }
  .item:hover {
    background: var(--sunk);
  }
  button::after {
    content: '';
    flex: none;
    width: 6px;
    height: 6px;
    margin-right: 2px;
    border: solid var(--ink-3);
    border-width: 0 1.3px 1.3px 0;
    rotate: -45deg;
    transition: rotate var(--quick);
  }
  [aria-expanded='true']::after {
    rotate: 45deg;
  }
  small {
    font-size: 12px;
  }
</style>
