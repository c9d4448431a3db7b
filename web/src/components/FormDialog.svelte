<!-- @component A dialog with one form. It shows why the request failed, or closes. -->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import { Action } from '../state/resource.svelte';
  import Dialog from './Dialog.svelte';
  import Problem from './Problem.svelte';

  interface Props {
    title: string;
    /** The text of the button. */
    action: string;
    danger?: boolean;
    disabled?: boolean;
    onsubmit: () => Promise<unknown>;
    onclose: () => void;
    children: Snippet;
  }
  let { title, action, danger = false, disabled = false, onsubmit, onclose, children }: Props = $props();

  const request = new Action();

  async function submit(event: SubmitEvent) {
    event.preventDefault();
    if (await request.run(onsubmit)) onclose();
  }
</script>

<Dialog {title} {onclose}>
  <form class="stack" onsubmit={submit}>
    {@render children()}
    <Problem error={request.error} />
    <div class="actions">
      <button class={['btn', danger ? 'danger' : 'go']} {disabled}>{action}</button>
      <button class="btn" type="button" onclick={onclose}>Cancel</button>
    </div>
  </form>
</Dialog>
