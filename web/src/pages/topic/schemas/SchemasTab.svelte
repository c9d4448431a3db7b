<!-- @component The subject of a topic's values or keys: its versions, its level of compatibility, and a new version. -->
<script lang="ts">
  import type { Topic } from '../../../api/topics';
  import CopyButton from '../../../components/CopyButton.svelte';
  import Loaded from '../../../components/Loaded.svelte';
  import State from '../../../components/State.svelte';
  import Warnings from '../../../components/Warnings.svelte';
  import { href } from '../../../links';
  import { Resource } from '../../../state/resource.svelte';
  import { router } from '../../../state/router.svelte';
  import LevelDialog from './LevelDialog.svelte';
  import OtherSchema from './OtherSchema.svelte';
  import SchemaEditor from './SchemaEditor.svelte';
  import { LEVELS, readSubject } from './subject';
  import Versions from './Versions.svelte';

  let { topic, onchange }: { topic: Topic; onchange: () => void } = $props();

  /** The topic whose subjects are shown. A dead-letter topic has the subjects of its source. */
  const source = $derived(topic.name.replace(/\.dead-letter$/, ''));
  const part = $derived(router.query('part') === 'key' ? 'key' : 'value');
  const id = $derived(Number(router.query('schema')));
  const isEditing = $derived(router.query('edit') !== undefined);
  const resource = new Resource(() => readSubject(`${source}-${part}`));
  let changingLevel = $state(false);

  const decodes = $derived(topic.effective_config['schema.decode'] !== 'none');
  const isRequired = $derived([part, 'both'].includes(topic.effective_config['schema.required']));

  function showVersion(version?: number) {
    resource.refresh();
    onchange();
    router.setQuery({ version, edit: undefined, schema: undefined, against: undefined });
  }
</script>

<div class="filters">
  <nav class="seg" aria-label="Part of the records">
    <a href={href('topics', topic.name, { tab: 'schemas' })} aria-current={part === 'value' || undefined}>
      Values
    </a>
    <a
      href={href('topics', topic.name, { tab: 'schemas', part: 'key' })}
      aria-current={part === 'key' || undefined}
    >
      Keys
    </a>
  </nav>
  <span class="mid subject">Subject <code>{source}-{part}</code></span>
</div>

<Loaded {resource} what="the schemas">
  {#snippet children(subject)}
    <div class="stack">
      <Warnings causes={topic.schema_notes ?? []} />
      {#if subject.versions.length > 0}
        <div>
          <p class="actions">
            <span>Compatibility <b>{subject.level}</b>{subject.isLenient ? ', lenient' : ''}.</span>
            <span class="mid">{LEVELS[subject.level]}</span>
            <button class="btn small" onclick={() => (changingLevel = true)}>Change the level</button>
          </p>
          <p class="mid">
            {decodes ? `Readers get these ${part}s as JSON.` : 'Readers get the stored bytes.'}
            {isRequired
              ? `Each new ${part} must fit a schema.`
              : `The topic also accepts ${part}s without a schema.`}
            The <a class="link" href={href('topics', topic.name, { tab: 'settings' })}>settings</a>
            <code>schema.decode</code> and <code>schema.required</code> say so.
          </p>
        </div>
      {/if}
      {#if isEditing}
        {#key subject.name}<SchemaEditor {subject} topic={source} onregister={showVersion} />{/key}
      {:else if id && subject.versions.every((version) => version.id !== id)}
        <OtherSchema {id} />
      {:else if subject.versions.length > 0}
        <Versions {subject} {id} />
      {:else}
        <State
          kind="empty"
          title="The {part}s have no schema yet"
          text="With a schema, Avro and Protobuf records appear as JSON here, in SQL and in processors. Kafka's serializers register their schema at this address:"
        >
          <code>schema.registry.url={location.origin}</code>
          <CopyButton text={location.origin} label="Copy address" />
          <a class="btn small go" href={router.withQuery({ edit: 1 })}>Write a schema</a>
        </State>
      {/if}
    </div>
    {#if changingLevel}
      <LevelDialog {subject} onchange={() => resource.refresh()} onclose={() => (changingLevel = false)} />
    {/if}
  {/snippet}
</Loaded>

<style>
  p + p {
    margin-top: 4px;
  }
  .subject {
    min-width: 0;
    overflow-wrap: anywhere;
  }
</style>
