<!-- @component What a script does: the picture of its world, its failures, and its log. -->
<script lang="ts">
  import LogLines from '../../../components/LogLines.svelte';
  import Warnings from '../../../components/Warnings.svelte';
  import { causesOf } from '../../processors/stages';
  import DryRunResult from '../DryRunResult.svelte';
  import AssignmentPicture from './AssignmentPicture.svelte';
  import Failures from './Failures.svelte';
  import PlacementPicture from './PlacementPicture.svelte';
  import StatesPicture from './StatesPicture.svelte';
  import WindowsPicture from './WindowsPicture.svelte';
  import { warningsOf, type ScriptRun } from './runs';

  /** `active` is the active version of the module. */
  let { run, active }: { run: ScriptRun; active?: number } = $props();

  const { picture, failures, logs } = $derived(run);
  const ofProcessor = $derived.by(() => {
    if (picture?.world === 'aggregator') return picture.run;
    if (picture?.world !== 'stateful') return undefined;
    return (picture.clock === undefined ? undefined : picture.later) ?? picture.atEnd;
  });
</script>

<Warnings causes={warningsOf(run)} />
{#if failures}<Failures {failures} />{/if}
{#if picture?.world === 'transform'}
  <DryRunResult {...picture} {active} />
{:else if picture?.world === 'partitioner'}
  {#if picture.placement.records > 0}<PlacementPicture {...picture} />{/if}
{:else if picture?.world === 'assignor'}
  <AssignmentPicture {...picture} />
{:else if picture?.world === 'aggregator'}
  <WindowsPicture {...picture} />
{:else if picture?.world === 'stateful'}
  <StatesPicture {...picture} />
{/if}
{#if ofProcessor}
  <Warnings
    causes={[
      ...(ofProcessor.truncated ? ['The dry run has ended early, at a limit.'] : []),
      ...causesOf(ofProcessor),
    ]}
  />
{/if}
{#if logs?.length}<LogLines lines={logs} />{/if}
