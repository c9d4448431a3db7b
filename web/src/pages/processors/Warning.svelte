<!-- @component The warning of a processor or of its dry run, with one line for each cause. -->
<script lang="ts">
  import Notice from '../../components/Notice.svelte';
  import { causesOf } from './stages';

  let { text }: { text: string } = $props();
</script>

<div>
  <Notice title="Warning">
    <ul>
      {#each causesOf(text) as cause, index (index)}<li>{cause}</li>{/each}
    </ul>
  </Notice>
</div>

<style>
  div {
    margin-block: 16px;
  }
  li + li {
    margin-top: 4px;
  }
</style>
