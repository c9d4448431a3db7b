<!-- @component Why a request failed. It shows nothing without an error. -->
<script lang="ts">
  import type { ApiError } from '../api/client';

  let { error }: { error: ApiError | undefined } = $props();

  const fields = $derived(
    error?.problem?.errors?.filter(({ detail }) => !error.message.includes(detail)) ?? [],
  );
</script>

{#if error}
  <div role="alert">
    <p>{error.message}</p>
    {#each fields as field (field)}<p>
        {#if field.pointer}<code>{field.pointer}</code>{/if}
        {field.detail}
      </p>{/each}
  </div>
{/if}

<style>
  div {
    padding: 8px 12px;
    border-radius: 5px;
    background: var(--fail-fill);
    overflow-wrap: anywhere;
  }
</style>
