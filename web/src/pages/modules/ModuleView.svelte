<!-- @component What a version of a module does with real records, compared with the active version. -->
<script lang="ts">
  import type { Schemas } from '../../api/client';
  import PageTitle from '../../components/PageTitle.svelte';
  import Problem from '../../components/Problem.svelte';
  import State from '../../components/State.svelte';
  import Tabs from '../../components/Tabs.svelte';
  import Warnings from '../../components/Warnings.svelte';
  import { href } from '../../links';
  import { jsonError } from '../../records/json';
  import { Action, Resource } from '../../state/resource.svelte';
  import { router } from '../../state/router.svelte';
  import { session } from '../../state/session.svelte';
  import Activity from './Activity.svelte';
  import Columns from './Columns.svelte';
  import DryRunResult from './DryRunResult.svelte';
  import InputSentence from './InputSentence.svelte';
  import TimeLimits from './TimeLimits.svelte';
  import Trial from './Trial.svelte';
  import TrialDialog from './TrialDialog.svelte';
  import Upload from './Upload.svelte';
  import Users from './Users.svelte';
  import Versions from './Versions.svelte';
  import { cellsOf, describeCells } from './comparison';
  import {
    activateVersion,
    dryRun,
    emptyConfig,
    findFallback,
    type DryRunInputs,
    type Usage,
  } from './inputs';

  interface Props {
    name: string;
    module: Schemas['Module'];
    usage: Usage;
    onchange: () => void;
  }
  let { name, module, usage, onchange }: Props = $props();

  const active = $derived(module.active_version);
  const selected = $derived(
    module.versions.find(({ version }) => String(version) === router.query('version')) ??
      module.versions.at(-1),
  );
  const version = $derived(selected?.version ?? active);
  const previous = $derived(module.versions.findLast((it) => it.version < version)?.version ?? 0);
  const worlds = $derived(selected?.worlds.filter((world) => world !== 'stateful') ?? []);
  const inputs: DryRunInputs = $derived({
    version,
    against: Number(router.query('against') ?? (version === active ? previous : active)),
    world: worlds.find((world) => world === router.query('world')) ?? worlds[0] ?? 'transform',
    topic: router.query('topic') ?? usage.topic ?? '',
    from: router.query('from') ?? 'tail:1000',
    members: Math.min(1000, Number(router.query('members') ?? 3)),
    config: router.query('config')?.trim() ?? usage.config ?? emptyConfig(selected),
  });
  const configError = $derived(jsonError(inputs.config));

  // As text, equal inputs are equal, and do not start another dry run.
  const request = $derived(
    worlds.length > 0 && inputs.topic && !configError ? JSON.stringify(inputs) : undefined,
  );
  const run = new Resource(async (signal) =>
    request
      ? { request, report: await dryRun(name, JSON.parse(request) as DryRunInputs, signal) }
      : undefined,
  );
  const report = $derived(run.value?.request === request ? run.value?.report : undefined);
  const cells = $derived(report ? cellsOf(report) : []);
  /** The side of the dry run, if any, that failed as a whole rather than on single records. */
  const fault = $derived([report, report?.compared].find((side) => side?.fault && side.failed.length === 0));

  const title = $derived(
    report && !fault && cells.length > 0
      ? describeCells(`Version ${version}`, report, cells)
      : `Version ${version} of ${name}`,
  );

  const activation = new Action();
  /** The version that the button activates: the selected one, or if that is active, the one that it is compared with. */
  const candidate = $derived(version === active ? inputs.against : version);
  const changesUsers = $derived(candidate > 0 && module.used_by.length > 0);

  const fallback = $derived(findFallback(module, version));
  let asksForTrial = $state(false);

  async function activate(trial_ms?: number) {
    const against = version === active ? candidate : active;
    await activateVersion(name, candidate, trial_ms);
    router.setQuery({ version, against }, { replace: true });
    onchange();
  }
</script>

<PageTitle {title}>
  {#if inputs.topic && worlds.length > 0}<InputSentence
      {inputs}
      versions={module.versions}
      {worlds}
      topics={usage.topics}
    />{/if}
  {#if changesUsers}
    <p id="activation" class="lead">
      An activation changes <Users {module} /> at once, except where a version is pinned.
    </p>
  {/if}
  {#snippet actions()}
    {#if selected?.interpreter}
      <a
        class="btn"
        href={href('modules', name, { edit: version, topic: inputs.topic, config: inputs.config })}
      >
        Edit the script
      </a>
    {/if}
    {#if version === active && worlds.length > 0 && ['transform', 'aggregator'].includes(inputs.world) && !configError}
      <a
        class="btn"
        href={href('processors', undefined, {
          new: 1,
          source: inputs.topic,
          [inputs.world]: name,
          config: inputs.config,
        })}
      >
        Use in a processor
      </a>
    {/if}
    {#if worlds.length > 0 && selected?.worlds.includes('stateful')}{@render useStateful()}{/if}
    {#if candidate > 0}
      {#if fallback && session.may('alter', 'module', name)}
        <button class="btn" onclick={() => (asksForTrial = true)}>Activate with a trial</button>
      {/if}
      <button
        class={['btn', { go: candidate > active }]}
        aria-describedby={changesUsers ? 'activation' : undefined}
        onclick={() => activation.run(activate)}
      >
        {candidate > active ? 'Activate' : 'Roll back to'} version {candidate}
      </button>
    {/if}
  {/snippet}
</PageTitle>
{#if module.trial}<Trial trial={module.trial} />{/if}
<Warnings causes={module.warnings ?? []} />
<Tabs label="Module" tabs={{ run: worlds.length > 0 ? 'Dry run' : 'Use', activity: 'Calls and log' }} />

<Columns>
  {#snippet side()}
    <Upload {module} onupload={onchange} />
    <Versions {module} {selected} {onchange} />
    {#if module.time_limits}<TimeLimits {name} limits={module.time_limits} {onchange} />{/if}
  {/snippet}
  <Problem error={activation.error} />
  {#if router.query('tab') === 'activity'}
    {#key version}<Activity {name} {version} />{/key}
  {:else if worlds.length === 0}
    <State
      kind="empty"
      title="A stateful module runs in a processor"
      text="The processor names its sources, its clock and its outputs. The dry run of that form tries the module on real records, and stores nothing."
    >
      {@render useStateful()}
    </State>
  {:else if configError}
    <State kind="error" title="The config is not JSON" text={configError} />
  {:else if run.error?.problem?.code === 'invalid-module-config'}
    <State kind="empty" title="Change the config in the sentence above" text={run.error.message} />
  {:else if run.error?.isDenied}
    <State kind="empty" title="You may not try it on {inputs.topic}" text={run.error.message} />
  {:else if run.error}
    <State kind="error" title="The dry run failed" text={run.error.message} />
  {:else if fault}
    <State kind="error" title="Version {fault.version} failed" text={fault.fault ?? ''} />
  {:else if !inputs.topic || report?.inputs === 0}
    <State kind="empty" title="There are no records to try it on">
      <a class="btn small" href={href('produce', undefined, { topic: inputs.topic })}>Produce a record</a>
    </State>
  {:else if report}
    <DryRunResult {report} {cells} {active} topic={inputs.topic} />
  {:else}
    <State kind="loading" title="Running version {version} on {inputs.topic}" />
  {/if}
</Columns>

{#if asksForTrial && fallback}<TrialDialog
    {version}
    {fallback}
    {activate}
    onclose={() => (asksForTrial = false)}
  />{/if}

{#snippet useStateful()}
  {const stateful = $derived(version === active ? name : `${name}@${version}`)}
  <a class="btn" href={href('processors', undefined, { new: 1, stateful, config: usage.config })}>
    Create a stateful processor
  </a>
{/snippet}
