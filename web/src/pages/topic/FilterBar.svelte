<!-- @component The terms of the filter as chips, an input for the next one, and examples while the user types. -->
<script lang="ts">
  import { listModules } from '../../api/lists';
  import Icon from '../../components/Icon.svelte';
  import { AND, parseFilter, type Filter } from '../../records/filter';
  import { Resource } from '../../state/resource.svelte';
  import { emptyConfig } from '../modules/inputs';

  let { filter, onchange }: { filter: Filter; onchange: (text: string) => void } = $props();

  const EXAMPLES = {
    Alaska: 'Text in the key, value or headers',
    'key:ak18': 'The key contains this; key= for the whole key',
    'header:trace=abc': 'A header, with or without its value',
    '/magnitude > 4': 'A JSON field: =, !=, <, <=, >, >=, or ~ for contains',
    'module:NAME {"n": 1}': 'A Wasm module at the broker; the config is optional',
  };

  const modules = new Resource(listModules);
  const transforms = $derived(
    modules.value?.filter(({ versions }) => versions.some(({ worlds }) => worlds.includes('transform'))) ??
      [],
  );
  let input: HTMLInputElement;
  let draft = $state('');
  let error = $derived(filter.error);

  function addTerm(event: SubmitEvent) {
    event.preventDefault();
    const next = parseFilter([...filter.terms, draft].join(AND));
    error = next.error;
    if (error) return;
    draft = '';
    onchange(next.terms.join(AND));
  }

  /** Starts a term with the fields that the module's config needs. */
  function draftModule(select: HTMLSelectElement) {
    const module = transforms.find(({ name }) => name === select.value);
    draft = `module:${select.value} ${emptyConfig(module?.versions.find(({ version }) => version === module.active_version))}`;
    select.value = '';
    input.focus();
  }

  function removeTerm(removed?: string) {
    onchange(filter.terms.filter((term) => term !== removed).join(AND));
    input.focus();
  }

  function editLastTerm(event: KeyboardEvent) {
    if (event.key !== 'Backspace' || draft || event.repeat) return;
    event.preventDefault();
    draft = filter.terms.at(-1) ?? '';
    removeTerm(draft);
  }
</script>

<form onsubmit={addTerm}>
  <Icon name="filter" />
  {#each filter.terms as term (term)}
    <button class="chip" type="button" aria-label="Remove filter {term}" onclick={() => removeTerm(term)}>
      <span class="clip">{term}</span><Icon name="close" />
    </button>
  {/each}
  <input
    type="search"
    aria-label="Filter"
    aria-describedby="filter-help"
    placeholder="Text, key:…, /field > 4, or module:…"
    autocomplete="off"
    spellcheck="false"
    bind:this={input}
    bind:value={draft}
    oninput={() => (error = undefined)}
    onkeydown={editLastTerm}
  />
  {#if transforms.length > 0 && !filter.module}
    <select
      class="water opt"
      aria-label="Filter with a module"
      onchange={({ currentTarget }) => draftModule(currentTarget)}
    >
      <option value="">Filter with a module</option>
      {#each transforms as { name } (name)}<option>{name}</option>{/each}
    </select>
  {/if}
  {#if error}<p class="fail" role="alert">{error}</p>{/if}
  <dl id="filter-help" class={{ wanted: !error && (draft || filter.terms.length === 0) }}>
    {#each Object.entries(EXAMPLES) as [example, meaning] (example)}
      <dt class="mono">{example}</dt>
      <dd class="mid">{meaning}</dd>
    {/each}

    <dt><kbd>Enter</kbd></dt>
    <dd class="mid">Add the term to the filter</dd>
  </dl>
</form>

<style>
  form {
    position: relative;
    display: flex;
    flex: 1 1 320px;
    flex-wrap: wrap;
    align-items: center;
    gap: 0 6px;
    min-width: 0;
    padding: 0 8px;
    border: 1px solid var(--edge);
    border-radius: 5px;
    background: var(--sheet);
  }
  form:has(input:focus) {
    outline: 2px solid var(--water);
    outline-offset: -1px;
  }
  input {
    flex: 1 1 80px;
    padding: 0;
    border: 0;
    outline: none;
  }
  select {
    max-width: 160px;
    padding: 0;
    border: 0;
    font-size: 12px;
  }
  .chip {
    max-width: 85%;
    margin-block: 4px;
  }
  p {
    width: 100%;
    padding-bottom: 4px;
  }
  dl {
    position: absolute;
    top: calc(100% + 6px);
    left: 0;
    z-index: 2;
    display: none;
    grid-template-columns: auto 1fr;
    gap: 4px 20px;
    padding: 12px 16px;
    border-radius: 6px;
    background: var(--sheet);
    box-shadow: var(--shadow);
    pointer-events: none;
  }
  input:focus ~ .wanted {
    display: grid;
  }
</style>
