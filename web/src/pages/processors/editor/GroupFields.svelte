<!-- @component The group key of the document, or that of the source at `parent`. -->
<script lang="ts">
  import { KEY_SOURCES } from '../stages';
  import DraftField from './DraftField.svelte';
  import { inObject, ONE_OR_LIST } from './codecs';
  import type { Draft } from './draft.svelte';

  let { draft, parent = '' }: { draft: Draft; parent?: string } = $props();

  const pointer = $derived(`${parent}/group_by`);
  const hint = $derived(
    draft.names('/sources').some((source) => draft.get(`/sources/${source}/group_by`))
      ? 'For a source without its own'
      : '[] is one group for all records',
  );
</script>

<DraftField
  {draft}
  {pointer}
  label="Group by"
  codec={inObject('json', ONE_OR_LIST)}
  list="pointers"
  placeholder={parent && !draft.get(pointer) ? 'As for all sources' : "The record's key"}
  hint={parent ? undefined : hint}
/>
{#if draft.get(`${pointer}/json`)}<DraftField
    {draft}
    pointer="{pointer}/of"
    label="The field is in"
    options={KEY_SOURCES}
  />{/if}
