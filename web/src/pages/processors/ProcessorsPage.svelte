<!-- @component The list of processors, or the form for a new one. -->
<script lang="ts">
  import { router } from '../../state/router.svelte';
  import ProcessorList from './ProcessorList.svelte';
  import Editor from './editor/Editor.svelte';
</script>

{#if router.query('new')}<Editor />{:else}<ProcessorList />{/if}
