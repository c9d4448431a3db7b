<!-- @component Links that set the `tab` parameter. The first tab is the one without the parameter. -->
<script lang="ts">
  import { router } from '../state/router.svelte';

  /** `tabs` maps values of the parameter to labels. */
  let { tabs, label }: { tabs: Record<string, string>; label: string } = $props();
</script>

<nav class="tabs" aria-label={label}>
  {#each Object.entries(tabs) as [id, text], index (id)}
    {const tab = $derived(index === 0 ? undefined : id)}
    <a
      href={router.withQuery({ tab, cursor: undefined })}
      aria-current={router.query('tab') === tab ? 'page' : undefined}
    >
      {text}
    </a>
  {/each}
</nav>
