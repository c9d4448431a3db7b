<!-- @component The warnings of a statement, a query, a processor or its result, with one line for each cause. -->
<script lang="ts">
  import Notice from './Notice.svelte';

  let { causes }: { causes: string[] } = $props();
</script>

{#if causes.length > 0}
  <div>
    <Notice title="Warning">
      <ul>
        {#each causes as cause, index (index)}<li>{cause}</li>{/each}
      </ul>
    </Notice>
  </div>
{/if}

<style>
  div {
    margin-block: 16px;
  }
  :global(.stack) > div {
    margin-block: 0;
  }
  li + li {
    margin-top: 4px;
  }
</style>
