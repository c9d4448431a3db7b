<!-- @component The document as a form, from the sources to the sink. It suggests topics, modules and fields that exist. -->
<script lang="ts">
  import type { Schemas } from '../../../api/client';
  import { listModules } from '../../../api/lists';
  import { RecentRecords } from '../../../api/reads';
  import { objectOf } from '../../../records/edit';
  import { pointerTo, readFields, type JsonField } from '../../../records/json';
  import { Resource } from '../../../state/resource.svelte';
  import { session } from '../../../state/session.svelte';
  import AggregateFields from './AggregateFields.svelte';
  import DraftField from './DraftField.svelte';
  import FormPart from './FormPart.svelte';
  import SourceFields from './SourceFields.svelte';
  import StatefulFields from './StatefulFields.svelte';
  import StepFields from './StepFields.svelte';
  import { nameAt } from './codecs';
  import { OUTPUTS, type Draft } from './draft.svelte';

  let { draft, topics }: { draft: Draft; topics: string[] } = $props();

  /**
   * The readable source topics, joined into a string so that an unchanged list compares equal and is not read
   * again.
   */
  const sources = $derived(
    draft
      .names('/sources')
      .map((name) => draft.string(`/sources/${name}/topic`))
      .filter((topic) => topics.includes(topic) && session.may('read', 'topic', topic))
      .join(),
  );
  const modules = new Resource(listModules);
  const samples = new Resource(async () =>
    sources ? await Promise.all(sources.split(',').map((topic) => new RecentRecords(topic, 1).read())) : [],
  );
  const sampleFields = $derived(
    samples.value?.flat().flatMap(({ value_text }) => readFields(value_text ?? '')),
  );

  const suggestions = $derived({
    topics,
    pointers: [...new Set(sampleFields?.map(({ name }) => pointerTo(name)))],
    transforms: modulesOf('transform'),
    aggregators: modulesOf('aggregator'),
    statefuls: modulesOf('stateful'),
    starts: ['earliest', 'latest', 'tail:1000'],
  });

  function modulesOf(world: Schemas['WorldWord']): string[] {
    return (
      modules.value
        ?.filter(({ versions }) => versions.some(({ worlds }) => worlds.includes(world)))
        .map(({ name }) => name) ?? []
    );
  }

  const outputs = $derived(readFields(draft.get(OUTPUTS) ?? ''));

  function setOutputs(fields: JsonField[]) {
    draft.set(OUTPUTS, fields.length > 0 ? objectOf(fields) : undefined);
  }

  function addOutput() {
    let number = outputs.length + 1;
    while (draft.get(`${OUTPUTS}/output-${number}`)) number += 1;
    setOutputs([...outputs, { name: `output-${number}`, text: '{}' }]);
  }

  function creationHint(pointer: string): string | undefined {
    const topic = draft.string(pointer);
    return topic && !topics.includes(topic) ? 'A dry run or saving creates it.' : undefined;
  }
</script>

<fieldset disabled={Boolean(draft.syntaxError)}>
  <SourceFields {draft} />
  <StepFields {draft} />
  <AggregateFields {draft} lateHint={creationHint('/late/topic')} />
  {#if draft.get('/stateful')}<StatefulFields {draft} modules={modules.value ?? []} />{/if}
  <FormPart title="Write">
    {#snippet actions()}
      {#if draft.get('/stateful')}<button class="btn small" type="button" onclick={addOutput}>
          Add output
        </button>{/if}
    {/snippet}
    <DraftField
      {draft}
      pointer="/sink/topic"
      label="Sink topic"
      list="topics"
      hint={creationHint('/sink/topic')}
    />
    <DraftField
      {draft}
      pointer="/sink/format"
      label="Format"
      hint="For Avro and Protobuf records"
      options={{ '': 'JSON only if changed', json: 'JSON', source: 'as in the source' }}
    />
    <DraftField
      {draft}
      pointer="/guarantee"
      label="Guarantee"
      options={{ 'exactly-once': 'exactly once', 'at-least-once': 'at least once' }}
    />
    <DraftField
      {draft}
      pointer="/on_error/then"
      label="If a record fails"
      options={{ dead_letter: 'keep a dead letter', skip: 'skip it', pause: 'stop the processor' }}
    />
  </FormPart>
  {#each outputs as { name }, index (index)}
    {const output = $derived(OUTPUTS + pointerTo(name))}
    {const isRepeated = $derived(outputs.filter((other) => other.name === name).length > 1)}
    <FormPart title="Output {index + 1}">
      {#snippet actions()}
        <button class="btn small" type="button" onclick={() => setOutputs(outputs.toSpliced(index, 1))}>
          Remove
        </button>
      {/snippet}
      <DraftField
        {draft}
        pointer={OUTPUTS}
        label="Output name"
        codec={nameAt(index)}
        hint="What the module calls it"
        error={isRepeated
          ? 'Another output has this name.'
          : (draft.errorOnlyAt(output) ?? draft.errorOnlyAt(OUTPUTS) ?? false)}
      />
      {#if !isRepeated}<DraftField
          {draft}
          pointer="{output}/topic"
          label="Output topic"
          list="topics"
          hint={creationHint(`${output}/topic`)}
        />{/if}
    </FormPart>
  {/each}
</fieldset>

{#each Object.entries(suggestions) as [id, values] (id)}
  <datalist {id}>
    {#each values as value, index (index)}<option {value}></option>{/each}
  </datalist>
{/each}

<style>
  fieldset {
    min-width: 0;
    margin: 8px 0 0;
    padding: 0;
    border: 0;
  }
  fieldset:disabled {
    opacity: 0.6;
  }
</style>
