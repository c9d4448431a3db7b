<!-- @component A modal dialog. It is open while it is mounted, and then returns the focus. -->
<script lang="ts">
  import type { Snippet } from 'svelte';

  interface Props {
    title: string;
    /** Whether the dialog has no visible title and no padding. */
    bare?: boolean;
    onclose: () => void;
    children: Snippet;
  }
  let { title, bare = false, onclose, children }: Props = $props();

  function open(dialog: HTMLDialogElement) {
    const opener = document.activeElement;
    dialog.showModal();
    return () => {
      if (opener instanceof HTMLElement) opener.focus();
    };
  }

  function closeOnBackdrop(event: PointerEvent) {
    if (event.target === event.currentTarget) onclose();
  }
</script>

<dialog aria-label={title} {onclose} onpointerdown={closeOnBackdrop} {@attach open}>
  <div class={{ stack: !bare }}>
    {#if !bare}<h2>{title}</h2>{/if}
    {@render children()}
  </div>
</dialog>

<style>
  dialog {
    width: min(560px, 100vw - 24px);
    max-height: 80vh;
    margin-top: 12vh;
    padding: 0;
    border: 0;
    border-radius: 8px;
    background: var(--sheet);
    color: var(--ink);
    box-shadow: var(--shadow);
  }
  dialog::backdrop {
    background: var(--backdrop);
  }
  .stack {
    padding: 24px;
  }
  h2 {
    font-size: 17px;
    line-height: 24px;
    overflow-wrap: anywhere;
  }
</style>
