<!-- @component Selects some of the offered operations. -->
<script lang="ts">
  import type { Operation } from '../../access/grants';

  let { offered, selected = $bindable() }: { offered: Operation[]; selected: Operation[] } = $props();
</script>

<div class="actions" role="group" aria-label="Operations">
  {#each offered as operation (operation)}
    <label class="check"><input type="checkbox" value={operation} bind:group={selected} />{operation}</label>
  {/each}
</div>

<style>
  div {
    gap: 0 16px;
  }
</style>
