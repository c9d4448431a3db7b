<!-- @component The sources of the document. Each of several sources can have its own group key and time. -->
<script lang="ts">
  import DraftField from './DraftField.svelte';
  import FormPart from './FormPart.svelte';
  import GroupFields from './GroupFields.svelte';
  import { inObject, START, TEXT } from './codecs';
  import type { Draft } from './draft.svelte';

  let { draft }: { draft: Draft } = $props();

  const UNITS = { '': 'not stated', s: 'seconds', ms: 'milliseconds', us: 'microseconds', ns: 'nanoseconds' };

  const sources = $derived(draft.names('/sources'));
  const hasGroups = $derived(Boolean(draft.get('/stateful') ?? draft.get('/aggregate')));

  /**
   * Whether a source has ever had fields of its own. It is never reset, so that a field stays when the user
   * empties it.
   */
  let hadOwnFields = false;
  const hasOwnFields = $derived.by(() => {
    hadOwnFields ||= sources.some((name) =>
      draft.names(`/sources/${name}`).some((field) => field === 'group_by' || field === 'timestamp'),
    );
    return hadOwnFields || (hasGroups && sources.length > 1);
  });
</script>

{#each sources as name, index (name)}
  {const source = $derived(`/sources/${name}`)}
  <FormPart title={index === 0 ? 'Read' : `Source ${index + 1}`}>
    {#snippet actions()}
      {#if index === 0}<button class="btn small" type="button" onclick={() => draft.set('/sources/-', '{}')}>
          Add source
        </button>
      {:else}<button class="btn small" type="button" onclick={() => draft.set(source, undefined)}>
          Remove
        </button>{/if}
    {/snippet}
    <DraftField {draft} pointer="{source}/topic" label="Source topic" list="topics" />
    <DraftField
      {draft}
      pointer="{source}/start"
      label="Start at"
      codec={START}
      list="starts"
      placeholder="earliest"
      hint="Or a date; UTC without a zone"
    />
    {#if (hasGroups && sources.length > 1) || draft.get('/stateful') || draft.get(`${source}/name`)}<DraftField
        {draft}
        pointer="{source}/name"
        label="Source name"
        placeholder="The topic's name"
        hint={draft.get('/stateful') && 'What the module calls it'}
      />{/if}
    {#if hasOwnFields}
      {#if hasGroups || draft.get(`${source}/group_by`)}<GroupFields {draft} parent={source} />{/if}
      {@render time(source, 'As for all sources')}
    {:else if index === 0}
      {@render time('', "The record's timestamp")}
    {/if}
  </FormPart>
{/each}
{#if hasOwnFields}<FormPart title="All sources">{@render time('', "The record's timestamp")}</FormPart>{/if}

{#snippet time(parent: string, placeholder: string)}
  <DraftField
    {draft}
    pointer="{parent}/timestamp"
    label="Event time"
    codec={inObject('json', TEXT)}
    list="pointers"
    {placeholder}
  />
  {#if draft.get(`${parent}/timestamp/json`)}<DraftField
      {draft}
      pointer="{parent}/timestamp/unit"
      label="Unit of the time"
      options={UNITS}
      hint="For a number; a date needs none"
    />{/if}
{/snippet}
