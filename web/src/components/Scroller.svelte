<!-- @component A sheet for a table or text that can be larger than its space. The keyboard can scroll it. -->
<script lang="ts">
  import type { Snippet } from 'svelte';

  let { label, maxHeight, children }: { label: string; maxHeight?: string; children: Snippet } = $props();
</script>

<!-- svelte-ignore a11y_no_noninteractive_tabindex -->
<div class="sheet wide" role="group" aria-label={label} tabindex="0" style:max-height={maxHeight}>
  {@render children()}
</div>
