<!-- @component Creates a topic and opens it. -->
<script lang="ts">
  import { api, unwrap, type Schemas } from '../../api/client';
  import Dialog from '../../components/Dialog.svelte';
  import Field from '../../components/Field.svelte';
  import Problem from '../../components/Problem.svelte';
  import { href } from '../../links';
  import { Action } from '../../state/resource.svelte';
  import { router } from '../../state/router.svelte';

  let { onclose }: { onclose: () => void } = $props();

  const HOUR_MS = 3_600_000;
  const RETENTIONS: Record<string, Schemas['TopicSettings']> = {
    'For 1 hour': { 'retention.ms': HOUR_MS },
    'For 1 day': { 'retention.ms': 24 * HOUR_MS },
    'For 7 days': { 'retention.ms': 7 * 24 * HOUR_MS },
    'For 30 days': { 'retention.ms': 30 * 24 * HOUR_MS },
    'Without time limit': { 'retention.ms': -1 },
    'The newest record of each key (compacted)': { 'cleanup.policy': 'compact' },
  };

  const request = new Action();
  let name = $state('');
  let partitions = $state(1);
  let retention = $state('For 7 days');

  const code = $derived(request.error?.problem?.code);
  const nameError = $derived(
    code === 'topic-exists' || code === 'invalid-topic-name' ? request.error?.message : undefined,
  );
  const partitionsError = $derived(request.error?.at('/partitions'));

  async function create(event: SubmitEvent) {
    event.preventDefault();
    const body = { name, partitions, config: RETENTIONS[retention] };
    if (await request.run(() => unwrap(api.POST('/v1/topics', { body }))))
      router.go(href('topics', body.name), { replace: true });
  }
</script>

<Dialog title="Create a topic" {onclose}>
  <form class="stack" onsubmit={create}>
    <Field label="Name" hint="Letters, digits, dots, underscores and hyphens" error={nameError}>
      <input required autocomplete="off" spellcheck="false" bind:value={name} />
    </Field>
    <Field
      label="Partitions"
      hint="This many members of a group can read at the same time"
      error={partitionsError}
    >
      <input type="number" min="1" required bind:value={partitions} />
    </Field>
    <Field label="Keep records" hint="You can change this and all other settings later">
      <select bind:value={retention}>
        {#each Object.keys(RETENTIONS) as label (label)}<option>{label}</option>{/each}
      </select>
    </Field>
    {#if !nameError && !partitionsError}<Problem error={request.error} />{/if}
    <div class="actions">
      <button class="btn go">Create topic</button>
      <button class="btn" type="button" onclick={onclose}>Cancel</button>
    </div>
  </form>
</Dialog>
