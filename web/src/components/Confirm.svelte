<!-- @component Asks before an action that cannot be undone. The children say what is lost; the user types the name. -->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import Field from './Field.svelte';
  import FormDialog from './FormDialog.svelte';

  interface Props {
    title: string;
    name: string;
    /** The text of the button. */
    action: string;
    disabled?: boolean;
    onconfirm: () => Promise<unknown>;
    onclose: () => void;
    children: Snippet;
  }
  let { title, name, action, disabled = false, onconfirm, onclose, children }: Props = $props();

  let typed = $state('');
</script>

<FormDialog {title} {action} danger disabled={disabled || typed !== name} onsubmit={onconfirm} {onclose}>
  {@render children()}
  <Field label="Type {name} to confirm">
    <input bind:value={typed} autocomplete="off" autocapitalize="off" spellcheck="false" />
  </Field>
</FormDialog>
