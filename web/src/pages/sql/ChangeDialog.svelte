<!-- @component Asks before an UPDATE or a DELETE that has a warning. -->
<script lang="ts">
  import Dialog from '../../components/Dialog.svelte';
  import Warnings from '../../components/Warnings.svelte';
  import { plural } from '../../format';
  import type { Question } from './run.svelte';

  let { question }: { question: Question } = $props();

  const { statement, problem, answer } = $derived(question);
  const rows = $derived(plural(problem.rows ?? 0, 'row'));
</script>

<Dialog title="Change {rows} despite a warning?" onclose={() => answer(false)}>
  <code>{statement}</code>
  <Warnings causes={(problem.warning_details ?? []).map(({ detail }) => detail)} />
  {#if problem.effect === 'partial'}<p>The statements before it have run.</p>{/if}
  <!-- The first button gets the focus, so Enter changes nothing. -->
  <div class="actions">
    <button class="btn" onclick={() => answer(false)}>Cancel</button>
    <button class="btn danger" onclick={() => answer(true)}>Change {rows}</button>
  </div>
</Dialog>

<style>
  code {
    display: block;
    white-space: pre-wrap;
    overflow-wrap: anywhere;
  }
</style>
