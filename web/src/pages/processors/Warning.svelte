<!-- @component The warning of a processor or of its dry run, with one line for each cause. -->
<script lang="ts">
  import { causesOf } from './stages';

  let { text }: { text: string } = $props();
</script>

<div role="note" aria-label="Warning">
  <b>Warning</b>
  <ul>
    {#each causesOf(text) as cause, index (index)}<li>{cause}</li>{/each}
  </ul>
</div>

<style>
  div {
    display: flex;
    flex-wrap: wrap;
    gap: 4px 16px;
    margin-block: 16px;
    padding: 8px 12px;
    border-radius: 5px;
    background: var(--wait-fill);
  }
  ul {
    flex: 1 1 280px;
    min-width: 0;
    overflow-wrap: anywhere;
  }
  li + li {
    margin-top: 4px;
  }
</style>
