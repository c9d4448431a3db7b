<!-- @component Ctrl K: opens any page, object, record or heading of the manual. -->
<script lang="ts">
  import Dialog from '../components/Dialog.svelte';
  import Icon from '../components/Icon.svelte';
  import { href } from '../links';
  import { loadHeadings } from '../pages/manual/headings';
  import { Resource } from '../state/resource.svelte';
  import { router } from '../state/router.svelte';
  import { loadDestinations, search, type Destination } from './search';
  import { SECTIONS } from './sections';

  let { onclose }: { onclose: () => void } = $props();

  const PAGES: Destination[] = [
    ...SECTIONS.map(({ id, title, icon }) => ({ name: title, kind: 'page', icon, href: href(id) })),
    {
      name: 'Principals',
      kind: 'page',
      icon: 'principal',
      href: href('tokens', undefined, { tab: 'principals' }),
    },
    { name: 'Create a topic', kind: 'action', icon: 'plus', href: href('topics', undefined, { new: 1 }) },
    {
      name: 'Create a processor',
      kind: 'action',
      icon: 'plus',
      href: href('processors', undefined, { new: 1 }),
    },
    { name: 'Create a queue', kind: 'action', icon: 'plus', href: href('queues', undefined, { new: 1 }) },
    { name: 'Create an inlet', kind: 'action', icon: 'plus', href: href('inlets', undefined, { new: 1 }) },
    { name: 'Create a mirror', kind: 'action', icon: 'plus', href: href('mirrors', undefined, { new: 1 }) },
    { name: 'Run a query', kind: 'action', icon: 'play', href: href('sql') },
    { name: 'Create a token', kind: 'action', icon: 'plus', href: href('tokens', undefined, { new: 1 }) },
    { name: 'Add a grant', kind: 'action', icon: 'plus', href: href('grants', undefined, { new: 1 }) },
    { name: 'Set a quota', kind: 'action', icon: 'plus', href: href('quotas', undefined, { new: 1 }) },
  ];

  const objects = new Resource(loadDestinations);
  let query = $state('');
  let selected = $state(0);
  const hasQuery = $derived(query.trim() !== '');
  const headings = new Resource(async () => (hasQuery ? loadHeadings() : undefined));
  const error = $derived(
    objects.error?.message ?? (headings.error && `The manual cannot be searched. ${headings.error.message}`),
  );
  const results = $derived(search([...PAGES, ...(objects.value ?? [])], query, headings.value));

  function onkeydown(event: KeyboardEvent) {
    const result = results[selected];
    if (!result) return;
    if (event.key === 'ArrowDown') selected = (selected + 1) % results.length;
    else if (event.key === 'ArrowUp') selected = (selected || results.length) - 1;
    else if (event.key === 'Enter') {
      onclose();
      router.go(result.href);
    } else return;
    event.preventDefault();
  }
</script>

<Dialog title="Search everything" bare {onclose}>
  <input
    role="combobox"
    aria-label="Search everything"
    aria-expanded={results.length > 0}
    aria-controls="results"
    aria-activedescendant={results.length ? `result-${selected}` : undefined}
    placeholder="Topic, group, processor, page or manual"
    autocomplete="off"
    bind:value={query}
    oninput={() => (selected = 0)}
    {onkeydown}
  />
  <div id="results" role="listbox" aria-label="Results" hidden={results.length === 0}>
    {#each results as result, index (index)}
      <a
        id="result-{index}"
        role="option"
        aria-selected={index === selected}
        tabindex="-1"
        href={result.href}
        onclick={onclose}
      >
        <Icon name={result.icon} /><span class="clip">{result.name}</span>
        {#if result.pageTitle}<span class="page clip dim">{result.pageTitle}</span>{/if}
        <span class="kind dim">{result.kind}</span>
      </a>
    {/each}
  </div>
  <p class="dim" aria-live="polite">
    {#if error}{error}{:else if hasQuery && !headings.value}Searching the manual.{:else if objects.value && results.length === 0}Nothing
      has this name.{/if}
    To open a record, type its topic and <code>partition:offset</code>.
  </p>
</Dialog>

<style>
  input[role] {
    width: 100%;
    height: 48px;
    padding: 0 16px;
    border: 0;
    outline: none;
    font-size: 15px;
  }
  div {
    padding: 6px 0;
    border-top: 1px solid var(--line);
  }
  a {
    display: flex;
    align-items: center;
    gap: 10px;
    height: 36px;
    padding: 0 16px;
  }
  a:hover,
  [aria-selected='true'] {
    background: var(--sunk);
  }
  [aria-selected='true'] {
    box-shadow: inset 3px 0 0 var(--water);
  }
  .page {
    flex: 1 1 0;
    font-size: 12px;
  }
  .kind {
    margin-left: auto;
  }
  p {
    padding: 8px 16px;
    border-top: 1px solid var(--line);
    font-size: 12px;
  }
</style>
