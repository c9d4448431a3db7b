<!-- @component The frame around every page, and the shortcuts that work everywhere. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import Icon from '../components/Icon.svelte';
  import { href } from '../links';
  import { router } from '../state/router.svelte';
  import { samples } from '../state/samples.svelte';
  import { session } from '../state/session.svelte';
  import Account from './Account.svelte';
  import Banners from './Banners.svelte';
  import DryStrip from './DryStrip.svelte';
  import KeysDialog from './KeysDialog.svelte';
  import Navigation from './Navigation.svelte';
  import Page from './Page.svelte';
  import SearchDialog from './SearchDialog.svelte';
  import { SECTIONS } from './sections';
  import ThemeButton from './ThemeButton.svelte';
  import ThroughputStrip from './ThroughputStrip.svelte';

  let dialog = $state<'search' | 'keys'>();
  let main: HTMLElement;
  let shownPath = router.path;
  const section = $derived(SECTIONS.find(({ id }) => id === router.section));
  const title = $derived(router.name ?? section?.title ?? 'Not found');

  $effect(() => {
    if (!session.seesCluster) return;
    untrack(() => samples.connect());
    return () => samples.clear();
  });

  // Like a new document, a new page starts at its top.
  $effect(() => {
    if (router.path === shownPath) return;
    shownPath = router.path;
    main.focus({ preventScroll: true });
    scrollTo(0, 0);
  });

  function onkeydown(event: KeyboardEvent) {
    const [target] = event.composedPath();
    const typing = target instanceof Element && target.matches('input, textarea, select, [contenteditable]');
    if ((event.ctrlKey || event.metaKey) && event.key.toLowerCase() === 'k') dialog = 'search';
    else if (!typing && event.key === '?') dialog = 'keys';
    else if (!typing && event.key === '/') main.querySelector<HTMLElement>('input[type=search]')?.focus();
    else return;
    event.preventDefault();
  }
</script>

<svelte:head><title>{title} · Levada</title></svelte:head>
<svelte:window {onkeydown} />
<svelte:document onvisibilitychange={() => session.seesCluster && samples.connect()} />

<a class="skip btn" href="#main">Skip to content</a>
<div class="frame">
  <Navigation onkeys={() => (dialog = 'keys')} />
  <div class="content">
    <header>
      <div class="top">
        <nav class="dim nb" aria-label="Breadcrumb">
          {#if section && router.name}<a href={href(section.id)}>{section.title}</a> /{/if}
          <b class="clip">{title}</b>
        </nav>
        <button class="search dim" aria-label="Search everything, Ctrl K" onclick={() => (dialog = 'search')}>
          <Icon name="search" /><span class="opt">Search everything</span><kbd class="opt">Ctrl K</kbd>
        </button>
        {#if session.user && !session.isAnonymous}<Account user={session.user} />{/if}
        <ThemeButton />
      </div>
      {#if session.seesCluster}<ThroughputStrip />{:else}<DryStrip explained={section?.needsCluster} />{/if}
      <Banners />
    </header>
    <main id="main" tabindex="-1" bind:this={main}>
      {#key router.path}<Page {section} name={router.name} />{/key}
    </main>
  </div>
</div>

{#if dialog === 'search'}
  <SearchDialog onclose={() => (dialog = undefined)} />
{:else if dialog === 'keys'}
  <KeysDialog onclose={() => (dialog = undefined)} />
{/if}

<style>
  .skip {
    position: fixed;
    top: -48px;
    left: 12px;
    z-index: 10;
  }
  .skip:focus {
    top: 12px;
  }
  .frame {
    display: grid;
    grid-template-columns: 188px minmax(0, 1fr);
  }
  .content {
    border-left: 1px solid var(--line);
  }
  .top {
    display: flex;
    align-items: center;
    gap: 12px;
    height: 56px;
    padding: 0 var(--page-margin);
  }
  nav {
    display: flex;
    flex: 1;
    gap: 8px;
    min-width: 0;
  }
  nav b,
  nav a:hover {
    color: var(--ink);
  }
  .search {
    display: flex;
    align-items: center;
    gap: 8px;
    width: 264px;
    height: var(--control);
    padding: 0 8px;
    border: 1px solid var(--line);
    border-radius: 5px;
    background: var(--sheet);
  }
  .search:hover {
    border-color: var(--line-2);
  }
  kbd {
    margin-left: auto;
  }
  main {
    max-width: 2200px;
    padding: 28px var(--page-margin) 32px;
    outline: none;
  }

  @media (max-width: 760px) {
    .frame {
      display: block;
    }
    .content {
      border: 0;
    }
    .top {
      height: 48px;
    }
    .search {
      justify-content: center;
      width: var(--control);
      border: 0;
      background: none;
    }
    main {
      padding-block: 20px 88px;
    }
  }
</style>
