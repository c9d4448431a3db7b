<!-- @component Ends the warning of a topic that counts redriven records twice. -->
<script lang="ts">
  import { api, unwrap } from '../../api/client';
  import FormDialog from '../../components/FormDialog.svelte';

  let { topic, onchange }: { topic: string; onchange: () => void } = $props();

  let isAsking = $state(false);

  async function accept() {
    await unwrap(api.POST('/v1/topics/{topic}/accept-repeats', { params: { path: { topic } } }));
    onchange();
  }
</script>

<button class="btn" onclick={() => (isAsking = true)}>Accept the repeats</button>
{#if isAsking}
  <FormDialog
    title="Accept the repeats in {topic}"
    action="End the warning"
    onsubmit={accept}
    onclose={() => (isAsking = false)}
  >
    <p>No row changes. Readers are no longer warned that {topic} may count records twice.</p>
  </FormDialog>
{/if}
