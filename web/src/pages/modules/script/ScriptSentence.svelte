<!-- @component The inputs of a script's dry run as a sentence: also the group of an assignor, and the groups and windows of a processor. -->
<script lang="ts">
  import type { Schemas } from '../../../api/client';
  import { formatDuration } from '../../../format';
  import { href } from '../../../links';
  import { describeDefaultGrace } from '../../processors/windows/time';
  import Choice, { type Option } from '../Choice.svelte';
  import InputSentence from '../InputSentence.svelte';
  import type { Usage } from '../inputs';
  import { NEW_GROUP } from './assignments';
  import { BY_KEY, HOPS, ONE_GROUP } from './documents';
  import type { ScriptInputs } from './runs';
  import { WINDOW_SIZES_MS, type Field } from './sample';

  interface Props {
    inputs: ScriptInputs;
    versions: Schemas['ModuleVersion'][];
    usage: Usage;
    groups: Schemas['GroupSummary'][];
    fields: Field[];
  }
  let { inputs, versions, usage, groups, fields }: Props = $props();

  const WINDOWS: Option[] = [
    ['tumbling', 'tumbling windows'],
    ['hopping', 'hopping windows'],
    ['sliding', 'sliding windows'],
    ['session', 'sessions'],
    ['none', 'no windows'],
  ];
  const DURATIONS = WINDOW_SIZES_MS.map((ms): Option => [String(ms), formatDuration(ms)]);

  const { world, grouping, group } = $derived(inputs);
  const groupOptions: Option[] = $derived([
    [NEW_GROUP, 'a new group'],
    ...groups.map(({ group }): Option => [group, `the group ${group}`]),
  ]);
  const hasMembers = $derived(groups.some((summary) => summary.group === group && summary.members > 0));

  function optionsOf(fields: Field[]): Option[] {
    return fields.map(({ pointer, path }) => [pointer, `the field ${path.join('.')}`]);
  }
</script>

<InputSentence {inputs} {versions} worlds={[]} topics={usage.topics}>
  {#snippet source(usual)}
    {#if world === 'assignor'}
      <Choice name="group" label="Group" value={group || NEW_GROUP} options={groupOptions} />
      {#if !hasMembers}of {@render usual()}{/if}
    {:else if inputs.document && usage.processor}
      the sources of <a class="link" href={href('processors', usage.processor.name)}>
        {usage.processor.name}
      </a>, as that processor groups them,
    {:else if world === 'aggregator' || world === 'stateful'}
      {@render usual()}, grouped by
      <Choice
        name="by"
        label="Group by"
        value={grouping.by}
        options={[
          [BY_KEY, 'the key'],
          ...optionsOf(fields.filter(({ isScalar }) => isScalar)),
          [ONE_GROUP, 'nothing'],
        ]}
      />
      and timed by
      <Choice
        name="time"
        label="Time"
        value={grouping.time}
        options={[['', 'the timestamp'], ...optionsOf(fields.filter(({ timeUnit }) => timeUnit))]}
      />,
      {#if world === 'aggregator'}
        in <Choice name="windows" label="Windows" value={grouping.window} options={WINDOWS} />
        {#if grouping.window !== 'none'}
          {grouping.window === 'session' ? 'that end after' : 'of'}
          <Choice name="size" label="Window size" value={grouping.sizeMs} options={DURATIONS} />
          {#if grouping.window === 'hopping'}every {formatDuration(grouping.sizeMs / HOPS)}{/if}
          and a grace period of <Choice
            name="grace"
            label="Grace"
            value={grouping.graceMs ?? ''}
            options={[['', describeDefaultGrace(grouping.window)], ['0', '0 s'], ...DURATIONS]}
          />,
        {/if}
      {/if}
    {:else}
      {@render usual()}
    {/if}
  {/snippet}
</InputSentence>
