<!-- @component The inputs of a dry run as a sentence. Each part that the user changes goes into the address. -->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import type { Schemas } from '../../api/client';
  import Choice, { type Option } from './Choice.svelte';
  import type { DryRunInputs } from './inputs';

  interface Props {
    inputs: DryRunInputs;
    versions: Schemas['ModuleVersion'][];
    worlds: string[];
    topics: string[];
    /**
     * Replaces the part of the sentence that names the members or the topic. It receives the default wording
     * as a snippet.
     */
    source?: Snippet<[usual: Snippet]>;
  }
  let { inputs, versions, worlds, topics, source }: Props = $props();

  const RANGES: Option[] = [
    ['tail:100', 'the last 100 records of each partition'],
    ['tail:1000', 'the last 1,000 records of each partition'],
    ['earliest', 'the first 10,000 records'],
  ];
  const SIZES = [2, 3, 5, 10].map((count): Option => [String(count), `${count} members`]);
  const others = $derived(
    versions
      .filter(({ version }) => version !== inputs.version)
      .map(({ version }): Option => [String(version), `version ${version}`]),
  );
</script>

<p>
  {#if others.length > 0}
    Compared with
    <Choice
      name="against"
      label="Version to compare with"
      value={inputs.against}
      options={[...others, ['0', 'nothing']]}
    />
  {:else}Tried{/if}
  {#if worlds.length > 1}
    as <Choice
      name="world"
      label="Module kind"
      value={inputs.world}
      options={worlds.map((world) => [world, world])}
    />
  {/if}
  on
  {#if inputs.world !== 'assignor'}<Choice name="from" label="Records" value={inputs.from} options={RANGES} /> of{/if}
  {#if source}{@render source(usual)}{:else}{@render usual()}{/if}
  with <Choice name="config" label="Config" value={inputs.config} />. Nothing is stored.
</p>

{#snippet usual()}
  {#if inputs.world === 'assignor'}
    <Choice name="members" label="Members" value={inputs.members} options={SIZES} /> that read
  {/if}
  <Choice name="topic" label="Topic" value={inputs.topic} options={topics.map((topic) => [topic, topic])} />
{/snippet}

<style>
  p {
    max-width: none;
    line-height: 28px;
  }
</style>
