<!-- @component The CPU time that a module has, and the dialog that changes it. -->
<script lang="ts">
  import { api, unwrap, type Schemas } from '../../api/client';
  import Field from '../../components/Field.svelte';
  import FormDialog from '../../components/FormDialog.svelte';
  import { formatCount } from '../../format';
  import { session } from '../../state/session.svelte';

  interface Props {
    name: string;
    limits: Schemas['ModuleTimeLimits'];
    onchange: () => void;
  }
  let { name, limits, onchange }: Props = $props();

  let draft = $state<Schemas['AlterModule']>();

  function edit() {
    draft = { record_ms: limits.record_ms, start_ms: limits.start_ms };
  }

  async function save() {
    await unwrap(
      api.PATCH('/v1/modules/{module}', { params: { path: { module: name } }, body: { ...draft } }),
    );
    onchange();
  }
</script>

<div>
  <h2>CPU time</h2>
  <p class="mid">
    {formatCount(limits.record_ms)} ms for a record, {formatCount(limits.start_ms)} ms for a start
  </p>
  {#if session.may('alter', 'module', name)}
    <button class="btn small" onclick={edit}>Change the time limits</button>
  {/if}
</div>

{#if draft}
  <FormDialog title="Time limits of {name}" action="Save" onsubmit={save} onclose={() => (draft = undefined)}>
    <p>They apply to all versions and uses of the module, from the next call on.</p>
    <Field
      label="Milliseconds for a record"
      hint="record_ms. The operator allows up to {formatCount(limits.record_ms_max)}."
    >
      <input type="number" required min="10" max={limits.record_ms_max} bind:value={draft.record_ms} />
    </Field>
    <Field
      label="Milliseconds for a start"
      hint="start_ms, also for work that is done only once. The operator allows up to {formatCount(
        limits.start_ms_max,
      )}."
    >
      <input type="number" required min="10" max={limits.start_ms_max} bind:value={draft.start_ms} />
    </Field>
  </FormDialog>
{/if}

<style>
  button {
    margin-top: 8px;
  }
</style>
