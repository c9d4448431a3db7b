<!-- @component What the document computes for each group: an aggregate with its window, or a stateful module. -->
<script lang="ts">
  import Field from '../../../components/Field.svelte';
  import { describeDefaultGrace } from '../windows/time';
  import DraftField from './DraftField.svelte';
  import FormPart from './FormPart.svelte';
  import GroupFields from './GroupFields.svelte';
  import { DURATION, flagWithDefault, inObject, REQUIRED_TEXT, TEXT, VALUE } from './codecs';
  import type { Draft } from './draft.svelte';

  let { draft, lateHint }: { draft: Draft; lateHint?: string } = $props();

  const AGGREGATES = {
    '': 'nothing',
    count: 'count',
    sum: 'sum',
    min: 'minimum',
    max: 'maximum',
    avg: 'average',
    module: 'with an aggregator',
    stateful: 'with state and timers',
  };
  const WINDOWS: Record<string, { hint: string; fields: [name: string, label: string, initial: number][] }> =
    {
      tumbling: { hint: 'One window after the other', fields: [['size_ms', 'Size', 3_600_000]] },
      hopping: {
        hint: 'Windows that overlap',
        fields: [
          ['size_ms', 'Size', 3_600_000],
          ['advance_ms', 'Starts every', 900_000],
        ],
      },
      sliding: { hint: 'Bounds follow the records', fields: [['difference_ms', 'Size', 3_600_000]] },
      session: { hint: 'A pause ends a window', fields: [['gap_ms', 'Gap', 1_800_000]] },
    };

  const WITH_OFFSET = ['tumbling', 'hopping'];
  const OWN_TIME = { false: 'one for each task' };
  const SHARED_TIME = { true: 'one for all tasks' };

  const aggregate = $derived(
    draft.get('/stateful') ? 'stateful' : (draft.names('/aggregate').find((name) => name !== 'config') ?? ''),
  );
  const window = $derived(draft.names('/window')[0] ?? '');
  /** Final rows wait for their window to close. They need a grace period, and share stream time by default. */
  const isFinal = $derived(draft.string('/emit') === 'final');
  const lacksGrace = $derived(isFinal && (draft.get(`/window/${window}/grace_ms`) ?? 'null') === 'null');

  function setAggregate(kind: string) {
    if (!kind || kind === 'stateful' || aggregate === 'stateful') setWindow('');
    const options = { count: {}, module: '' }[kind] ?? { json: draft.string(`/aggregate/${aggregate}/json`) };
    draft.set('/aggregate', kind && kind !== 'stateful' ? JSON.stringify({ [kind]: options }) : undefined);
    draft.set('/stateful', kind === 'stateful' ? '{"module":""}' : undefined);
    if (kind) return;
    draft.set('/group_by', undefined);
    for (const source of draft.names('/sources'))
      for (const field of ['name', 'group_by']) draft.set(`/sources/${source}/${field}`, undefined);
  }

  function setWindow(kind: string) {
    const fields = WINDOWS[kind]?.fields.map(([name, , initial]) => [name, initial] as const);
    if (fields) {
      const grace = draft.get(`/window/${window}/grace_ms`);
      const offset = WITH_OFFSET.includes(kind) ? draft.get(`/window/${window}/offset_ms`) : undefined;
      draft.set('/window', JSON.stringify({ [kind]: Object.fromEntries(fields) }));
      draft.set(`/window/${kind}/grace_ms`, grace);
      draft.set(`/window/${kind}/offset_ms`, offset);
      return;
    }
    for (const pointer of ['/window', '/late', '/idle_ms', '/shared_time', '/emit', '/sink/key'])
      draft.set(pointer, undefined);
  }
</script>

<FormPart title={aggregate === 'stateful' ? 'Keep state' : 'Aggregate'}>
  <Field label="Compute">
    <select value={aggregate} onchange={(event) => setAggregate(event.currentTarget.value)}>
      {#each Object.entries(AGGREGATES) as [value, text] (value)}<option {value}>{text}</option>{/each}
      {#if aggregate === 'sql'}<option value="sql">in SQL</option>{/if}
    </select>
  </Field>
  {#if aggregate === 'stateful'}
    <DraftField
      {draft}
      pointer="/stateful/module"
      label="Stateful module"
      codec={REQUIRED_TEXT}
      list="statefuls"
    />
  {:else if aggregate === 'module'}
    <DraftField
      {draft}
      pointer="/aggregate/module"
      label="Aggregator"
      codec={REQUIRED_TEXT}
      list="aggregators"
    />
    <DraftField
      {draft}
      pointer="/aggregate/config"
      label="Config of the aggregator"
      codec={VALUE}
      placeholder="JSON"
    />
    <DraftField
      {draft}
      pointer="/aggregate/state_bytes_max"
      label="Largest accumulator"
      codec={VALUE}
      placeholder="65536"
      hint="In bytes, up to 1048576"
    />
  {:else if aggregate === 'sql'}
    <DraftField {draft} pointer="/aggregate/sql/calls" label="Aggregates" placeholder="COUNT(*) AS n" />
  {:else if aggregate && aggregate !== 'count'}
    <DraftField
      {draft}
      pointer="/aggregate/{aggregate}/json"
      label="Of the field"
      codec={REQUIRED_TEXT}
      list="pointers"
      placeholder="The whole value"
    />
  {/if}
  {#if aggregate}<GroupFields {draft} />{/if}
</FormPart>

{#if aggregate && aggregate !== 'stateful'}
  <FormPart title="Windows">
    <Field label="Kind of window" hint={WINDOWS[window]?.hint ?? 'One running value per group'}>
      <select value={window} onchange={(event) => setWindow(event.currentTarget.value)}>
        <option value="">none</option>
        {#each Object.keys(WINDOWS) as kind (kind)}<option>{kind}</option>{/each}
      </select>
    </Field>
    {#if window}
      {#each WINDOWS[window]?.fields ?? [] as [name, label] (name)}<DraftField
          {draft}
          pointer="/window/{window}/{name}"
          {label}
          codec={DURATION}
          hint="In ms, s, min, h or d"
        />{/each}
      <DraftField
        {draft}
        pointer="/window/{window}/grace_ms"
        label="Grace"
        codec={DURATION}
        placeholder={isFinal ? 'Required' : 'Default'}
        hint={isFinal
          ? 'How long a final row waits for late records'
          : `How late a record may be. If empty, a window stays open for ${describeDefaultGrace(window)}.`}
        error={lacksGrace ? 'A final row waits for late records. State how long, such as 1 min.' : undefined}
      />
      {#if WITH_OFFSET.includes(window)}<DraftField
          {draft}
          pointer="/window/{window}/offset_ms"
          label="Offset"
          codec={DURATION}
          placeholder="0 s"
          hint="-1 h for days in UTC+1"
        />{/if}
      <DraftField
        {draft}
        pointer="/emit"
        label="Write a row"
        options={{ changes: 'for every change', final: 'when a window closes' }}
      />
      <DraftField
        {draft}
        pointer="/shared_time"
        label="Stream time"
        codec={flagWithDefault(isFinal)}
        options={isFinal ? { ...SHARED_TIME, ...OWN_TIME } : { ...OWN_TIME, ...SHARED_TIME }}
      />
      <DraftField
        {draft}
        pointer="/idle_ms"
        label="Follow the clock if idle for"
        codec={DURATION}
        placeholder="Never"
      />
      <DraftField
        {draft}
        pointer="/late"
        label="Topic for late records"
        codec={inObject('topic', TEXT)}
        list="topics"
        placeholder="Only count them"
        hint={lateHint}
      />
    {/if}
  </FormPart>
{/if}
