<!-- @component Moves through a list that the broker returns in pages. The parameter `cursor` has the position. -->
<script lang="ts">
  import { router } from '../state/router.svelte';

  let { next, what }: { next: string | null; what: string } = $props();

  const cursor = $derived(router.query('cursor'));
  /**
   * Maps the cursor of each page that was reached from here to that of the previous page. A cursor itself
   * leads only forward.
   */
  let before = $state.raw(new Map<string | undefined, string | undefined>());

  function goForward() {
    if (!next || next === cursor) return;
    before = new Map(before).set(next, cursor);
    router.setQuery({ cursor: next });
  }
</script>

{#if cursor || next}
  <div class="actions" role="group" aria-label="Pages of {what}">
    <button
      class="btn small"
      disabled={!cursor}
      onclick={() => router.setQuery({ cursor: before.get(cursor) })}
    >
      {cursor && !before.has(cursor) ? 'First page' : 'Previous'}
    </button>
    <button class="btn small" disabled={!next} onclick={goForward}>Next</button>
  </div>
{/if}

<style>
  div {
    margin-top: 12px;
  }
</style>
