<!-- @component The next version of a subject: its text and references, its dry run, and its registration. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import type { Schemas } from '../../../api/client';
  import CodeEditor from '../../../components/CodeEditor.svelte';
  import Icon from '../../../components/Icon.svelte';
  import Problem from '../../../components/Problem.svelte';
  import State from '../../../components/State.svelte';
  import { Action } from '../../../state/resource.svelte';
  import { router } from '../../../state/router.svelte';
  import Findings from './Findings.svelte';
  import { formatSchema } from './lines';
  import {
    dryRun,
    EXAMPLES,
    register,
    typeOf,
    TYPES,
    type Draft,
    type SchemaType,
    type Subject,
  } from './subject';

  let {
    subject,
    topic,
    onregister,
  }: { subject: Subject; topic: string; onregister: (version?: number) => void } = $props();

  const request = new Action();
  let draft = $state(untrack(() => draftOf(subject)));
  let tried = $state.raw<{ input: string; run: Schemas['SchemaDryRun'] }>();

  /**
   * The input of the check. A result is shown only for the schema and the compatibility level that it is
   * about.
   */
  const input = $derived(JSON.stringify([draft, subject.level, subject.isLenient]));
  const run = $derived(tried?.input === input ? tried.run : undefined);

  function draftOf({ latest }: Subject): Draft {
    if (!latest) return { type: 'AVRO', text: EXAMPLES.AVRO, references: [] };
    return {
      type: typeOf(latest),
      text: formatSchema(latest),
      references: structuredClone(latest.references ?? []),
    };
  }

  function changeType(type: SchemaType) {
    if (draft.text === EXAMPLES[draft.type]) draft.text = EXAMPLES[type];
    draft.type = type;
  }

  function tryDraft(event: SubmitEvent) {
    event.preventDefault();
    void request.run(async () => (tried = { input, run: await dryRun(subject.name, draft) }));
  }

  function registerDraft() {
    void request.run(async () => onregister((await register(subject.name, draft)).version));
  }
</script>

<div class="two">
  <form class="stack" onsubmit={tryDraft}>
    <div class="actions">
      <h2>{subject.latest ? 'New version' : 'First version'}</h2>
      <div class="seg" role="group" aria-label="Type of the schema">
        {#each Object.entries(TYPES) as [type, label] (type)}
          <button
            type="button"
            aria-pressed={draft.type === type}
            onclick={() => changeType(type as SchemaType)}
          >
            {label}
          </button>
        {/each}
      </div>
    </div>
    {#key draft.type}
      <CodeEditor
        label="Schema"
        rows={14}
        language={draft.type === 'PROTOBUF' ? () => Promise.resolve([]) : undefined}
        bind:value={draft.text}
      />
    {/key}
    {#if draft.references.length > 0}<p>
        <b>References</b> <span class="dim">name, subject and version</span>
      </p>{/if}
    {#each draft.references as reference, index (reference)}
      {const label = $derived(`reference ${index + 1}`)}
      <div class="reference">
        <input
          class="mono"
          aria-label="Name of {label}"
          placeholder="type, import or $ref"
          required
          bind:value={reference.name}
        />
        <input
          class="mono"
          aria-label="Subject of {label}"
          placeholder="subject"
          required
          bind:value={reference.subject}
        />
        <input
          type="number"
          aria-label="Version of {label}"
          min="1"
          required
          bind:value={reference.version}
        />
        <button
          class="square"
          type="button"
          aria-label="Remove {label}"
          onclick={() => draft.references.splice(index, 1)}
        >
          <Icon name="close" />
        </button>
      </div>
    {/each}
    <div>
      <button
        class="btn small"
        type="button"
        onclick={() => draft.references.push({ name: '', subject: '', version: 1 })}
      >
        <Icon name="plus" />Add a reference
      </button>
    </div>
    <Problem error={request.error} />
    <div class="actions">
      <button class={['btn', { go: !run }]}>Dry run</button>
      <button
        class={['btn', { go: run?.compatible }]}
        type="button"
        disabled={run?.compatible === false}
        onclick={registerDraft}
      >
        Register the schema
      </button>
      <a class="btn" href={router.withQuery({ edit: undefined })}>Cancel</a>
    </div>
  </form>
  <div class="stack" role="group" aria-label="Result of the dry run" aria-live="polite">
    {#if run}
      <Findings {run} {subject} {topic} />
    {:else if request.busy}
      <State kind="loading" title="Checking the schema" />
    {:else}
      <p class="mid">
        A dry run stores nothing. It compares the schema with the earlier versions, tries it on the newest
        records of the topic, and names the queries and tables that it would break.
      </p>
    {/if}
  </div>
</div>

<style>
  .two {
    margin-top: 8px;
  }
  h2 {
    margin-right: auto;
  }
  .reference {
    display: grid;
    grid-template-columns: 1fr 1fr 72px auto;
    gap: 8px;
  }
</style>
