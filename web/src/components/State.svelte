<!-- @component Says why there is no content: it is loading, there is none, or a request failed. -->
<script lang="ts">
  import type { Snippet } from 'svelte';

  interface Props {
    kind: 'loading' | 'empty' | 'error';
    title: string;
    text?: string;
    /** Buttons for the next step. */
    children?: Snippet;
  }
  let { kind, title, text, children }: Props = $props();
</script>

<div class="state {kind}" role={kind === 'error' ? 'alert' : 'status'}>
  <div class="channel"></div>
  <b>{title}</b>
  {#if text}<p class="mid">{text}</p>{/if}
  {#if children}<div class="actions">{@render children()}</div>{/if}
</div>

<style>
  .state {
    max-width: 440px;
    padding: 28px 0;
    overflow-wrap: anywhere;
  }
  .channel {
    height: 18px;
    margin-bottom: 16px;
    border-block: 1px dashed var(--line-2);
  }
  /* A quick response replaces the state before it becomes visible. */
  .loading {
    animation: appear var(--calm) step-end;
  }
  .loading .channel {
    background: linear-gradient(90deg, var(--water-fill) 38%, transparent 38%);
  }
  .error .channel {
    border-color: var(--fail-mark);
  }
  p {
    margin-top: 4px;
  }
  .actions {
    margin-top: 16px;
  }
  @keyframes appear {
    from {
      opacity: 0;
    }
  }
</style>
