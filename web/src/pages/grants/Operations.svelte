<!-- @component Selects some of the offered operations. -->
<script lang="ts">
  import type { Operation } from '../../access/grants';

  let { offered, selected = $bindable() }: { offered: Operation[]; selected: Operation[] } = $props();

  function select(operation: Operation, isSelected: boolean) {
    selected = offered.filter((other) => (other === operation ? isSelected : selected.includes(other)));
  }
</script>

<div class="actions" role="group" aria-label="Operations">
  {#each offered as operation (operation)}
    <label class="check">
      <input
        type="checkbox"
        value={operation}
        bind:checked={() => selected.includes(operation), (isSelected) => select(operation, isSelected)}
      />{operation}
    </label>
  {/each}
</div>

<style>
  div {
    gap: 0 16px;
  }
</style>
