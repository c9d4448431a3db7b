<!-- @component The config of a stateful module, with a field for each member of its schema, and the rules of time. -->
<script lang="ts">
  import type { Schemas } from '../../../api/client';
  import { pointerTo } from '../../../records/json';
  import { configFields, type ConfigField } from '../../modules/inputs';
  import DraftField from './DraftField.svelte';
  import FormPart from './FormPart.svelte';
  import RulesField from './RulesField.svelte';
  import { DURATION, FLAG, TEXT, VALUE } from './codecs';
  import type { Draft } from './draft.svelte';

  let { draft, modules }: { draft: Draft; modules: Schemas['Module'][] } = $props();

  const CONFIG = '/stateful/config';

  const fields = $derived.by(() => {
    const [name, pinned] = draft.string('/stateful/module').split('@');
    const module = modules.find((module) => module.name === name);
    const wanted = Number(pinned ?? module?.active_version);
    const all = configFields(module?.versions.find(({ version }) => version === wanted));
    return draft.get('/stateful/rules_topic') ? all.filter((field) => field.name !== 'rules') : all;
  });

  function codecOf({ name, type }: ConfigField) {
    if (type === 'string') return TEXT;
    return type === 'integer' && name.endsWith('_ms') ? DURATION : VALUE;
  }
</script>

<FormPart title="Configure">
  {#each fields as field (field.name)}
    <DraftField
      {draft}
      pointer={CONFIG + pointerTo(field.name)}
      label={field.name}
      codec={codecOf(field)}
      placeholder={field.required ? 'Required' : 'Optional'}
      hint={field.description}
    />
  {/each}
  <DraftField
    {draft}
    pointer={CONFIG}
    label={fields.length > 0 ? 'Whole config' : 'Config'}
    codec={VALUE}
    placeholder="JSON"
  />
  <DraftField
    {draft}
    pointer="/stateful/state_bytes_max"
    label="Largest state of a key"
    codec={VALUE}
    placeholder="65536"
    hint="In bytes, up to 1048576"
  />
  <RulesField {draft} pointer="/stateful" />
</FormPart>

<FormPart title="Timers and expiry">
  <DraftField
    {draft}
    pointer="/stateful/clock"
    label="Timers follow"
    options={{ event: 'event time', wall: 'the wall clock' }}
  />
  <DraftField
    {draft}
    pointer="/stateful/grace_ms"
    label="Grace"
    codec={DURATION}
    placeholder="0 s"
    hint="How long a timer or a sorted record waits"
  />
  <DraftField
    {draft}
    pointer="/stateful/sorted"
    label="Order of a key's records"
    codec={FLAG}
    options={{ false: 'as they arrive', true: 'sorted by time' }}
  />
  {#if draft.string('/stateful/clock') !== 'wall' || draft.get('/stateful/shared_time')}<DraftField
      {draft}
      pointer="/stateful/shared_time"
      label="Stream time"
      codec={FLAG}
      options={{ false: 'one for each task', true: 'one for all tasks' }}
    />{/if}
  <DraftField
    {draft}
    pointer="/stateful/ttl_ms"
    label="A key expires after"
    codec={DURATION}
    placeholder="Never"
    hint="Only a key without a timer"
  />
  {#if draft.string('/stateful/clock') !== 'wall' || draft.get('/idle_ms')}<DraftField
      {draft}
      pointer="/idle_ms"
      label="Follow the clock if idle for"
      codec={DURATION}
      placeholder="Never"
    />{/if}
</FormPart>
