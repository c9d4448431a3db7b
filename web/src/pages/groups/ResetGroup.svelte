<!-- @component Sets the committed offsets of a group: of all its partitions, of one topic, or of one partition. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { api, unwrap } from '../../api/client';
  import Field from '../../components/Field.svelte';
  import ResetDialog from '../../components/ResetDialog.svelte';
  import type { GroupReport } from './report';

  let { name, report, onclose }: { name: string; report: GroupReport; onclose: () => void } = $props();

  let scope = $state('');

  async function reset(offset: string | number, dry_run: boolean) {
    // The report changes every second. That must not cancel a preview that is still loading.
    const positions = untrack(() => report.partitions)
      .map(({ position }) => position)
      .filter(({ id, topic }) => ['', topic, id].includes(scope));
    const body = {
      dry_run,
      offsets: positions.map(({ topic, partition }) => ({ topic, partition, offset })),
    };
    const { offsets } = await unwrap(
      api.PUT('/v1/groups/{group}/offsets', { params: { path: { group: name } }, body }),
    );
    return {
      moves: offsets.map(({ topic, partition, committed }, index) => ({
        topic,
        partition,
        from: positions[index]?.next ?? 0,
        to: committed,
      })),
    };
  }
</script>

<ResetDialog {name} {reset} {onclose}>
  {#if report.group.members.length > 0}<p class="wait">
      Stop the members first. The broker resets only a group without members.
    </p>{/if}
  <Field label="Partitions">
    <select bind:value={scope}>
      <option value="">all</option>
      {#each report.topics as topic (topic.name)}<option value={topic.name}>
          all of {topic.name}
        </option>{/each}
      {#each report.partitions as { position } (position.id)}<option value={position.id}>
          {position.topic}, partition {position.partition}
        </option>{/each}
    </select>
  </Field>
</ResetDialog>
