<!-- @component Shows a resource's value, or why there is none. The last value stays during temporary errors. -->
<script lang="ts" generics="T">
  import type { Snippet } from 'svelte';
  import type { Resource } from '../state/resource.svelte';
  import State from './State.svelte';

  let { resource, what, children }: { resource: Resource<T>; what: string; children: Snippet<[T]> } =
    $props();
</script>

{#if resource.value !== undefined && resource.error?.problem?.retryable !== false}
  {@render children(resource.value)}
{:else if resource.error?.isDenied}
  <State kind="empty" title="You may not see {what}" text={resource.error.message} />
{:else if resource.error}
  <State kind="error" title="Cannot load {what}" text={resource.error.message}>
    <button class="btn small" onclick={() => resource.refresh()}>Retry now</button>
  </State>
{:else}
  <State kind="loading" title="Loading {what}" />
{/if}
