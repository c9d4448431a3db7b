<!-- @component The top of a page: the answer as title, the reason or facts below it, and actions at the right. -->
<script lang="ts">
  import type { Snippet } from 'svelte';

  let { title, children, actions }: { title: string; children?: Snippet; actions?: Snippet } = $props();
</script>

<div class="titled">
  <div>
    <h1>{title}</h1>
    {@render children?.()}
  </div>
  {#if actions}<div class="end">{@render actions()}</div>{/if}
</div>
