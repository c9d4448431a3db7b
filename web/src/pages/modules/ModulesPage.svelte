<!-- @component The list of modules, the editor with a new script, or the manual for scripts. -->
<script lang="ts">
  import { router } from '../../state/router.svelte';
  import ModuleList from './ModuleList.svelte';
  import ScriptPage from './script/ScriptPage.svelte';

  const page = $derived(router.query('manual'));
</script>

{#if page}
  {#await import('../manual/ManualPage.svelte') then { default: ManualPage }}
    <ManualPage initial="plugins/docs/{page}.md" />
  {/await}
{:else if router.query('new')}
  <ScriptPage />
{:else}
  <ModuleList />
{/if}
