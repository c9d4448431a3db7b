<!-- @component The document as a form, from the sources to the sink. It suggests topics, modules and fields that exist. -->
<script lang="ts">
  import { listModules } from '../../../api/lists';
  import { RecentRecords } from '../../../api/reads';
  import { readFields } from '../../../records/json';
  import { Resource } from '../../../state/resource.svelte';
  import AggregateFields from './AggregateFields.svelte';
  import DraftField from './DraftField.svelte';
  import FormPart from './FormPart.svelte';
  import StepFields from './StepFields.svelte';
  import { inObject, START, TEXT } from './codecs';
  import type { Draft } from './draft.svelte';

  let { draft, topics }: { draft: Draft; topics: string[] } = $props();

  const sources = $derived(draft.names('/sources'));
  const source = $derived(topics.find((topic) => topic === draft.string('/sources/0/topic')));
  const modules = new Resource(listModules);
  const sample = new Resource(async () => (source ? await new RecentRecords(source, 1).read() : []));

  const suggestions = $derived({
    topics,
    pointers: readFields(sample.value?.[0]?.value_text ?? '').map(
      ({ name }) => `/${name.replaceAll('~', '~0').replaceAll('/', '~1')}`,
    ),
    transforms: modulesOf('transform'),
    aggregators: modulesOf('aggregator'),
    starts: ['earliest', 'latest', 'tail:1000'],
  });

  function modulesOf(world: 'transform' | 'aggregator'): string[] {
    return (
      modules.value
        ?.filter(({ versions }) => versions.some(({ worlds }) => worlds.includes(world)))
        .map(({ name }) => name) ?? []
    );
  }

  function creationHint(pointer: string): string | undefined {
    const topic = draft.string(pointer);
    return topic && !topics.includes(topic) ? 'A dry run or saving creates it.' : undefined;
  }
</script>

<fieldset disabled={Boolean(draft.syntaxError)}>
  {#each sources as name, index (name)}
    <FormPart title={index === 0 ? 'Read' : `Source ${index + 1}`}>
      {#snippet actions()}
        {#if index === 0}<button
            class="btn small"
            type="button"
            onclick={() => draft.set('/sources/-', '{}')}
          >
            Add source
          </button>
        {:else}<button
            class="btn small"
            type="button"
            onclick={() => draft.set(`/sources/${name}`, undefined)}
          >
            Remove
          </button>{/if}
      {/snippet}
      <DraftField {draft} pointer="/sources/{name}/topic" label="Source topic" list="topics" />
      <DraftField
        {draft}
        pointer="/sources/{name}/start"
        label="Start at"
        codec={START}
        list="starts"
        placeholder="earliest"
        hint="Or a date; UTC without a zone"
      />
      {#if index === 0}<DraftField
          {draft}
          pointer="/timestamp"
          label="Event time"
          codec={inObject('json', TEXT)}
          list="pointers"
          placeholder="The record's timestamp"
        />{/if}
      {#if index === 0 && draft.get('/timestamp/json')}<DraftField
          {draft}
          pointer="/timestamp/unit"
          label="Unit of the time"
          options={{
            '': 'not stated',
            s: 'seconds',
            ms: 'milliseconds',
            us: 'microseconds',
            ns: 'nanoseconds',
          }}
          hint="For a number; a date needs none"
        />{/if}
    </FormPart>
  {/each}
  <StepFields {draft} />
  <AggregateFields {draft} lateHint={creationHint('/late/topic')} />
  <FormPart title="Write">
    <DraftField
      {draft}
      pointer="/sink/topic"
      label="Sink topic"
      list="topics"
      hint={creationHint('/sink/topic')}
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
