<!-- @component Loads the code of one page and shows it. A failure of the page leaves the navigation usable. -->
<script lang="ts">
  import PageTitle from '../components/PageTitle.svelte';
  import State from '../components/State.svelte';
  import { samples } from '../state/samples.svelte';
  import { session } from '../state/session.svelte';
  import LimitedPage from './LimitedPage.svelte';
  import type { Section } from './sections';

  let { section, name }: { section?: Section; name?: string } = $props();

  /**
   * Reloads the page when the broker is back. Browsers remember a failed import, so only a reload can try it
   * again.
   */
  function reloadOnReconnect() {
    const failedAt = Date.now();
    $effect(() => {
      if ((samples.reconnectedAt ?? 0) > failedAt) location.reload();
    });
  }
</script>

{#snippet failed(error: unknown)}
  <div {@attach reloadOnReconnect}>
    <PageTitle title="This page cannot be shown" />
    <State kind="error" title="Its code failed or did not load" text={String(error)}>
      <button class="btn small" onclick={() => location.reload()}>Reload</button>
    </State>
  </div>
{/snippet}

<svelte:boundary {failed} onerror={(error) => reportError(error)}>
  {#if section?.needsCluster && !session.seesCluster}
    <LimitedPage title={section.title} />
  {:else if section && name === undefined}
    {#await section.index() then { default: Index }}<Index />{:catch error}{@render failed(error)}{/await}
  {:else if section?.detail && name !== undefined}
    {#await section.detail() then { default: Detail }}<Detail {name} />{:catch error}{@render failed(
        error,
      )}{/await}
  {:else}
    <PageTitle title="This page does not exist">
      <p>Go to the <a class="link" href="/">overview</a>, or search with Ctrl K.</p>
    </PageTitle>
  {/if}
</svelte:boundary>
