<!-- @component Pause, resume, edit, reset and delete. -->
<script lang="ts">
  import { api, unwrap } from '../../api/client';
  import { sum } from '../../collections';
  import Confirm from '../../components/Confirm.svelte';
  import Dialog from '../../components/Dialog.svelte';
  import FormDialog from '../../components/FormDialog.svelte';
  import Problem from '../../components/Problem.svelte';
  import ResetDialog from '../../components/ResetDialog.svelte';
  import Warnings from '../../components/Warnings.svelte';
  import { formatList, plural } from '../../format';
  import { href } from '../../links';
  import { Action } from '../../state/resource.svelte';
  import { router } from '../../state/router.svelte';
  import { controlProcessor, readProcessor, resetProcessor, type Processor } from './requests';
  import { outputsOf, sourceTasks } from './stages';

  let { name, processor, onchange }: { name: string; processor: Processor; onchange: () => void } = $props();

  const control = new Action();
  const running = $derived(processor.state === 'running');
  const output = $derived(
    processor.query?.writes ??
      formatList([...new Set(outputsOf(processor.document).map(({ topic }) => topic))]),
  );
  const entry = $derived(processor.document.stateful ? 'key' : 'value');
  const stages = $derived(processor.query?.stages ?? []);
  const others = $derived(stages.length > 1 ? ` This applies to all stages: ${formatList(stages)}.` : '');
  let dialog = $state<'resume' | 'reset' | 'delete'>();
  let keepState = $state(false);

  async function toggle() {
    await controlProcessor(name, running ? 'pause' : 'resume');
    onchange();
  }

  async function toggleOrAsk() {
    if (!running && processor.restore_warning) dialog = 'resume';
    else await control.run(toggle);
  }

  async function reset(target: string | number, dry_run: boolean) {
    if (!dry_run && running) await controlProcessor(name, 'pause');
    const all = stages.length > 1 ? await Promise.all(stages.map(readProcessor)) : [processor];
    const tasks = all.flatMap(({ tasks }) => tasks);
    const result = await resetProcessor(name, {
      start: typeof target === 'number' ? `offset:${target}` : target,
      dry_run,
    });
    const moves = sourceTasks(result).map(({ topic, partition, position }) => ({
      topic,
      partition,
      to: position,
      from: tasks.find((task) => task.topic === topic && task.partition === partition)?.position ?? 0,
    }));
    const state =
      result.discarded_entries > 0
        ? `Its state with ${plural(result.discarded_entries, entry)} will be lost. `
        : '';
    const warnings = (result.warnings ?? []).map((warning) => ` After the reset, ${warning}.`).join('');
    return {
      moves,
      note: `${state}The records in ${output} stay. The processor is paused after the reset.${others}${warnings}`,
    };
  }

  async function deleteProcessor() {
    await unwrap(
      api.DELETE('/v1/processors/{processor}', {
        params: { path: { processor: name }, query: { keep_state: keepState } },
      }),
    );
    router.go(href('processors'));
  }
</script>

<button class={['btn', { go: !running }]} onclick={toggleOrAsk}>
  {running ? 'Pause' : 'Resume'}
</button>
{#if processor.query}
  <a class="btn" href={href('sql', undefined, { sql: processor.query.statement })}>Open in SQL</a>
{:else}
  <a class="btn" href={href('processors', name, { edit: 1 })}>Edit</a>
{/if}
{#if !processor.query?.materialized}
  <button class="btn" onclick={() => (dialog = 'reset')}>Reset</button>
{/if}
<button class="btn danger" onclick={() => (dialog = 'delete')}>Delete</button>

{#if control.error}
  <Dialog title="Cannot {running ? 'pause' : 'resume'} {name}" onclose={() => (control.error = undefined)}>
    <Problem error={control.error} />
    <form method="dialog"><button class="btn">Close</button></form>
  </Dialog>
{:else if dialog === 'resume' && processor.restore_warning}
  <FormDialog title="Resume {name}" action="Resume" onsubmit={toggle} onclose={() => (dialog = undefined)}>
    <Warnings causes={[processor.restore_warning]} />
  </FormDialog>
{:else if dialog === 'reset'}
  <ResetDialog {name} {reset} onclose={() => (dialog = undefined)} />
{:else if dialog === 'delete'}
  {const values = $derived(
    plural(
      sum(processor.tasks, (task) => task.state_entries),
      entry,
    ),
  )}
  <Confirm
    title="Delete {name}"
    {name}
    action="Delete processor"
    onconfirm={deleteProcessor}
    onclose={() => (dialog = undefined)}
  >
    <p>
      Its definition{keepState ? '' : `, its positions and its state with ${values}`} will be lost. The records
      in
      {output} stay.{others}
    </p>
    <label class="check">
      <input type="checkbox" bind:checked={keepState} /> Keep positions and state for a new processor with this
      name
    </label>
  </Confirm>
{/if}
