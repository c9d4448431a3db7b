<!-- @component A label, one input, select or textarea, and below it a hint or what is wrong with the value. -->
<script lang="ts">
  import type { Snippet } from 'svelte';

  let { label, hint, error, children }: { label: string; hint?: string; error?: string; children: Snippet } =
    $props();
  const id = $props.id();

  function describeControl(field: HTMLElement) {
    const control = field.querySelector('input, select, textarea');
    control?.setAttribute('id', id);
    control?.setAttribute('aria-describedby', `${id}-note`);
    control?.setAttribute('aria-invalid', String(Boolean(error)));
  }
</script>

<div {@attach describeControl}>
  <label for={id}>{label}</label>
  {@render children()}
  <small id="{id}-note" class={error ? 'fail' : 'dim'} hidden={!error && !hint}>{error ?? hint}</small>
</div>

<style>
  div {
    display: grid;
    gap: 4px;
    align-content: start;
    min-width: 0;
  }
  label {
    font-weight: 560;
    overflow-wrap: anywhere;
  }
  small {
    font-size: 12px;
    line-height: 18px;
  }
</style>
