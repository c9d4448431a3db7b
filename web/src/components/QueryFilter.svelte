<!-- @component A search field for a query parameter that starts a request. It waits for a pause in the typing. -->
<script lang="ts">
  import { router } from '../state/router.svelte';

  let { parameter, label }: { parameter: string; label: string } = $props();

  const PAUSE_MS = 250;
  let timer: number | undefined;

  function applySoon(text: string) {
    clearTimeout(timer);
    // A token that is pasted here must reach neither the address nor a query.
    if (text.includes('lvd_')) return;
    timer = window.setTimeout(
      () => router.setQuery({ [parameter]: text, cursor: undefined }, { replace: true }),
      PAUSE_MS,
    );
  }

  $effect(() => () => clearTimeout(timer));
</script>

<input
  type="search"
  aria-label={label}
  placeholder={label}
  autocapitalize="off"
  spellcheck="false"
  value={router.query(parameter) ?? ''}
  oninput={(event) => applySoon(event.currentTarget.value)}
/>

<style>
  input {
    flex: 0 1 360px;
  }
</style>
