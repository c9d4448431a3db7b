<!-- @component Copies a text. Browsers have no clipboard on plain HTTP beyond loopback; there it shows the text. -->
<script lang="ts">
  import Dialog from './Dialog.svelte';
  import Icon from './Icon.svelte';

  let { text, label = 'Copy' }: { text: string; label?: string } = $props();
  let result = $state<'copied' | 'denied'>();

  async function copy() {
    try {
      await navigator.clipboard.writeText(text);
      result = 'copied';
      setTimeout(() => (result = undefined), 1500);
    } catch {
      result = 'denied';
    }
  }
</script>

<button class="btn small" type="button" onclick={copy}>
  {label}{#if result === 'copied'}<Icon name="check" />{/if}
</button>
<span class="hide" aria-live="polite">{result === 'copied' ? 'Copied' : ''}</span>
{#if result === 'denied'}
  <Dialog title="Press Ctrl C to copy" onclose={() => (result = undefined)}>
    <textarea
      class="mono"
      aria-label="Text to copy"
      rows="6"
      readonly
      value={text}
      onfocus={(event) => event.currentTarget.select()}></textarea>
  </Dialog>
{/if}
