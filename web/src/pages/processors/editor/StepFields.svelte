<!-- @component The steps of the document, and the buttons that add, move and remove them. -->
<script lang="ts">
  import Field from '../../../components/Field.svelte';
  import { FILTER_TESTS, KEY_SOURCES } from '../stages';
  import DraftField from './DraftField.svelte';
  import FormPart from './FormPart.svelte';
  import RulesField from './RulesField.svelte';
  import { LIST, ONE_OR_LIST, REQUIRED_TEXT, REQUIRED_VALUE, VALUE } from './codecs';
  import type { Draft } from './draft.svelte';

  let { draft }: { draft: Draft } = $props();

  const NEW_STEPS = {
    filter: '{"filter":{"json":"","equals":""}}',
    map: '{"map":{}}',
    rekey: '{"rekey":{}}',
    module: '{"transform":{}}',
  };

  function moveUp(index: number) {
    const above = draft.get(`/steps/${index - 1}`);
    draft.set(`/steps/${index - 1}`, draft.get(`/steps/${index}`));
    draft.set(`/steps/${index}`, above);
  }

  function changeTest(filter: string, from: string, to: string) {
    draft.set(`${filter}/${to}`, to === 'exists' ? 'true' : draft.get(`${filter}/${from}`));
    draft.set(`${filter}/${from}`, undefined);
  }
</script>

{#each draft.names('/steps') as name, index (name)}
  {const [kind = ''] = $derived(draft.names(`/steps/${name}`))}
  {const step = $derived(`/steps/${name}/${kind}`)}
  <FormPart title="Step {index + 1}: {kind}">
    {#snippet actions()}
      {#if index > 0}<button class="btn small" type="button" onclick={() => moveUp(index)}>
          Move up
        </button>{/if}
      <button class="btn small" type="button" onclick={() => draft.set(`/steps/${name}`, undefined)}>
        Remove
      </button>
    {/snippet}
    {#if kind === 'filter'}
      <DraftField
        {draft}
        pointer="{step}/json"
        label="Keep if the field"
        codec={REQUIRED_TEXT}
        list="pointers"
        placeholder="The whole value"
      />
      {#each draft.names(step).filter((test) => test !== 'json') as test, position (position)}
        <Field label="Test">
          <select value={test} onchange={(event) => changeTest(step, test, event.currentTarget.value)}>
            {#each Object.entries(FILTER_TESTS) as [value, text] (value)}<option {value}>
                {text}
              </option>{/each}
          </select>
        </Field>
        <DraftField {draft} pointer="{step}/{test}" label="Value" codec={REQUIRED_VALUE} />
      {/each}
    {:else if kind === 'map'}
      <DraftField
        {draft}
        pointer="{step}/pick"
        label="Keep the fields"
        codec={LIST}
        placeholder="All, or /a, /b"
      />
      <DraftField
        {draft}
        pointer="{step}/copy"
        label="Copy"
        codec={VALUE}
        placeholder={JSON.stringify({ '/new': '/old' })}
      />
      <DraftField
        {draft}
        pointer="{step}/set"
        label="Set"
        codec={VALUE}
        placeholder={JSON.stringify({ '/checked': true })}
      />
    {:else if kind === 'rekey'}
      <DraftField
        {draft}
        pointer="{step}/json"
        label="Field of the new key"
        codec={ONE_OR_LIST}
        list="pointers"
      />
      <DraftField {draft} pointer="{step}/of" label="The field is in" options={KEY_SOURCES} />
    {:else if kind === 'select'}
      <DraftField {draft} pointer="{step}/where" label="Keep if" placeholder="A condition in SQL" />
      <DraftField {draft} pointer="{step}/columns" label="Columns" placeholder="All, or a, b + 1 AS c" />
    {:else if kind === 'transform'}
      <DraftField {draft} pointer="{step}/module" label="Module" list="transforms" />
      <DraftField {draft} pointer="{step}/config" label="Config" codec={VALUE} placeholder="JSON" />
      <RulesField {draft} pointer={step} />
    {/if}
  </FormPart>
{/each}
<FormPart title="Add a step">
  {#snippet actions()}
    {#each Object.entries(NEW_STEPS) as [kind, json] (kind)}<button
        class="btn small"
        type="button"
        onclick={() => draft.set('/steps/-', json)}
      >
        Add {kind}
      </button>{/each}
  {/snippet}
</FormPart>
