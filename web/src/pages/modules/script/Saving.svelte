<!-- @component Stores a script, and puts it to use with one click. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import type { Schemas } from '../../../api/client';
  import { ifFound, readGroup } from '../../../api/reads';
  import Problem from '../../../components/Problem.svelte';
  import { formatList } from '../../../format';
  import { href } from '../../../links';
  import { Action, Resource } from '../../../state/resource.svelte';
  import { router } from '../../../state/router.svelte';
  import TrialDialog from '../TrialDialog.svelte';
  import Users from '../Users.svelte';
  import { activateVersion, findFallback } from '../inputs';
  import { writtenTopics } from './documents';
  import type { ScriptInputs } from './runs';
  import { describeTaken, Publisher } from './uses';

  interface Props {
    /** The stored module; absent for a new script. */
    module?: Schemas['Module'];
    name: string;
    inputs: ScriptInputs;
    /** Whether the dry run of these inputs has ended without an error. */
    works: boolean;
    disabled: boolean;
    onsaved: () => void;
  }
  let { module, name = $bindable(), inputs, works, disabled, onsaved }: Props = $props();

  const publisher = new Publisher(untrack(() => module?.name));
  const saving = new Action();
  const taken = new Resource(async () => {
    const asked = name;
    return asked && (await publisher.isTaken(asked)) ? asked : undefined;
  });
  const isTaken = $derived(taken.value === name);
  const isUnnamed = $derived(!name || isTaken);

  const assignedGroup = $derived(inputs.world === 'assignor' ? inputs.group : '');
  const described = new Resource(async () => (assignedGroup ? ifFound(readGroup(assignedGroup)) : undefined));
  /** Why the chosen group would not use the script. */
  const obstacle = $derived(
    described.value?.group === assignedGroup ? described.value.classic?.module_obstacle : undefined,
  );

  const fallback = $derived(module && findFallback(module, 0));
  /** The version for which the dialog of a trial is open. */
  let tried = $state<number>();

  /** The button that puts the script to use, unless the script is already used in that way. */
  const use = $derived.by(() => {
    const { world, topic, group } = inputs;
    const uses = module?.used_by ?? [];
    if (world === 'partitioner' || world === 'assignor') {
      const target = world === 'assignor' ? group : topic;
      if (!target || uses.some(({ kind, name }) => kind === world && name === target)) return undefined;
      return world === 'assignor'
        ? { label: 'Use for the group', effect: `The group ${group} then rebalances with this script.` }
        : {
            label: 'Use for the topic',
            effect: `The script then places the new records of ${topic}. Stored ones stay where they are.`,
          };
    }
    if (!topic || uses.length > 0) return undefined;
    const written = writtenTopics(name, inputs).topics;
    const topics = `${written.length > 1 ? 'topics' : 'topic'} ${formatList(written)}`;
    return {
      label: 'Create the processor',
      effect: `It reads all of ${topic}, and writes to the new ${topics}.`,
    };
  });

  function leave(address: string) {
    onsaved();
    router.go(address);
  }

  function show(version: number) {
    leave(href('modules', name, { version, topic: inputs.topic, config: inputs.config }));
  }

  function save(activate: boolean) {
    void saving.run(async () => show(await publisher.upload(name, inputs.script, activate)));
  }

  async function beginTrial(version: number, trialMs: number) {
    await activateVersion(name, version, trialMs);
    show(version);
  }
</script>

<fieldset class="actions" disabled={saving.busy || disabled}>
  {#if !module}<input
      aria-label="Module name"
      aria-invalid={isTaken}
      spellcheck="false"
      bind:value={name}
    />{/if}
  {#if use}
    <button
      class={['btn', { go: works && !module }]}
      disabled={isUnnamed}
      onclick={() => saving.run(async () => leave(await publisher.use(name, inputs)))}
    >
      {use.label}
    </button>
  {/if}
  {#if module}
    {#if fallback}
      <button
        class="btn go"
        onclick={() => saving.run(async () => (tried = await publisher.upload(name, inputs.script, false)))}
      >
        Activate with a trial
      </button>
    {/if}
    <button class={['btn', { go: !fallback }]} onclick={() => save(true)}>Activate</button>
    <button class="btn" onclick={() => save(false)}>Save as a version</button>
  {:else}
    <button class={['btn', { go: works && !use }]} disabled={isUnnamed} onclick={() => save(true)}>
      Save the module
    </button>
  {/if}
</fieldset>
{#if isTaken}
  <p class="fail" role="alert">
    {describeTaken('module', name)} <a class="link" href={href('modules', name)}>Open it</a>
  </p>
{:else if obstacle}
  <p class="wait" role="status">The group {assignedGroup} does not use an assignor script: {obstacle}.</p>
{:else if use && name}
  <p class="mid">{use.effect}</p>
{:else if inputs.world === 'assignor' && !inputs.group}
  <p class="mid">To use the script for a group, choose that group above.</p>
{/if}
{#if module?.used_by.length}
  <p class="mid">An activation changes <Users {module} /> at once, except where a version is pinned.</p>
{/if}
<Problem error={saving.error} />

{#if tried && fallback}
  {const version = $derived(tried)}
  <TrialDialog
    {version}
    {fallback}
    activate={(trialMs) => beginTrial(version, trialMs)}
    onclose={() => (tried = undefined)}
  />
{/if}

<style>
  fieldset {
    margin: 0;
    padding: 0;
    border: 0;
  }
  p {
    margin-top: -8px;
    overflow-wrap: anywhere;
  }
</style>
