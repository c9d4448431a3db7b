<!-- @component Asks before an action that cannot be undone. The children say what is lost; the user types the name. -->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import { Action } from '../state/resource.svelte';
  import Dialog from './Dialog.svelte';
  import Field from './Field.svelte';
  import Problem from './Problem.svelte';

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

  const request = new Action();
  let typed = $state('');

  async function confirm(event: SubmitEvent) {
    event.preventDefault();
    if (await request.run(onconfirm)) onclose();
  }
</script>

<Dialog {title} {onclose}>
  <form class="stack" onsubmit={confirm}>
    {@render children()}
    <Field label="Type {name} to confirm">
      <input bind:value={typed} autocomplete="off" autocapitalize="off" spellcheck="false" />
    </Field>
    <Problem error={request.error} />
    <div class="actions">
      <button class="btn danger" disabled={disabled || typed !== name || request.busy}>{action}</button>
      <button class="btn" type="button" onclick={onclose}>Cancel</button>
    </div>
  </form>
</Dialog>
