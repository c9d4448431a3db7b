<!-- @component The links to the sections: a side bar, or on narrow screens a tab bar with a menu of all pages. -->
<script lang="ts">
  import Dialog from '../components/Dialog.svelte';
  import Icon from '../components/Icon.svelte';
  import { formatCount } from '../format';
  import { href } from '../links';
  import { router } from '../state/router.svelte';
  import { samples } from '../state/samples.svelte';
  import Brand from './Brand.svelte';
  import { MAIN_SECTIONS, SECTIONS } from './sections';

  let { onkeys }: { onkeys: () => void } = $props();

  let isMenuOpen = $state(false);
  const isBeyondTabs = $derived(SECTIONS.findIndex(({ id }) => id === router.section) >= MAIN_SECTIONS);
  const counts = $derived.by((): Record<string, number> => {
    if (!samples.latest) return {};
    const { broker, groups, processors, omitted } = samples.latest;
    return {
      topics: broker.topics,
      processors: processors.length + omitted.processors,
      groups: groups.length + omitted.groups,
    };
  });
  const failed = $derived(samples.latest?.processors.filter(({ state }) => state === 'failed').length);

  function closeMenu() {
    isMenuOpen = false;
  }
</script>

<nav aria-label="Pages">
  <a class="brand" href="/"><Brand /></a>
  {@render links()}
  <button class="keys dim" onclick={onkeys}>Keyboard shortcuts <kbd>?</kbd></button>
  <button
    class={['section more', { current: isBeyondTabs }]}
    aria-haspopup="dialog"
    onclick={() => (isMenuOpen = true)}
  >
    <Icon name="menu" /> More
  </button>
</nav>

{#if isMenuOpen}
  <Dialog title="All pages" bare onclose={closeMenu}>
    <div class="menu">{@render links()}</div>
  </Dialog>
{/if}

{#snippet links()}
  {#each SECTIONS as { id, title, icon, startsGroup }, index (id)}
    {#if startsGroup}<hr />{/if}
    <a
      class={['section', { current: router.section === id, beyond: index >= MAIN_SECTIONS }]}
      href={href(id)}
      aria-current={router.section === id ? 'page' : undefined}
      onclick={closeMenu}
    >
      <Icon name={icon} />
      {title}
      {#if id === 'processors' && failed}
        <b class="count fail nb">{failed} failed</b>
      {:else if counts[id]}
        <span class="count dim num">{formatCount(counts[id])}</span>
      {/if}
    </a>
  {/each}
  <a class="section beyond" href="/examples/"><Icon name="play" /> Examples</a>
  <a class="section beyond" href="/docs"><Icon name="api" /> API reference</a>
{/snippet}

<style>
  nav {
    position: sticky;
    top: 0;
    display: flex;
    flex-direction: column;
    height: 100vh;
    padding: 14px 12px;
    overflow-y: auto;
  }
  .brand {
    margin-bottom: 18px;
    padding: 0 8px;
  }
  .section {
    display: flex;
    flex: none;
    align-items: center;
    gap: 10px;
    height: var(--control);
    padding: 0 8px;
    border-radius: 5px;
    color: var(--ink-2);
  }
  .section:hover,
  .current {
    background: var(--sunk);
    color: var(--ink);
  }
  .current {
    font-weight: 560;
  }
  .current :global(.icon) {
    color: var(--water);
  }
  .count {
    margin-left: auto;
    font-size: 12px;
  }
  hr {
    margin: 10px 8px;
    border: 0;
    border-top: 1px solid var(--line);
  }
  button {
    border: 0;
    background: none;
  }
  .keys {
    display: flex;
    align-items: center;
    justify-content: space-between;
    margin-top: auto;
    padding: 12px 8px 0;
    font-size: 12px;
    line-height: 24px;
  }
  .keys:hover {
    color: var(--ink);
  }
  .more {
    display: none;
  }
  .menu {
    display: grid;
    grid-template-columns: 1fr 1fr;
    gap: 0 8px;
    padding: 12px;
  }
  .menu .section {
    height: 40px;
  }
  .menu hr {
    grid-column: 1 / -1;
  }

  @media (max-width: 760px) {
    nav {
      position: fixed;
      inset: auto 0 0;
      z-index: 5;
      flex-direction: row;
      height: 56px;
      padding: 0;
      border-top: 1px solid var(--line-2);
      background: var(--sheet);
    }
    nav .section {
      display: flex;
      flex: 1;
      flex-direction: column;
      justify-content: center;
      gap: 3px;
      height: auto;
      padding: 0;
      border-radius: 0;
      font-size: 11px;
      line-height: 14px;
    }
    nav :is(.brand, hr, .section.beyond, .count, .keys) {
      display: none;
    }
  }
</style>
