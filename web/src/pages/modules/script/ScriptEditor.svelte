<!-- @component Edits a script beside its results for real records. The browser keeps the text until it is stored. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import type { Schemas } from '../../../api/client';
  import { RecentRecords } from '../../../api/reads';
  import CodeEditor from '../../../components/CodeEditor.svelte';
  import PageTitle from '../../../components/PageTitle.svelte';
  import State from '../../../components/State.svelte';
  import { manualHref } from '../../../links';
  import { jsonError, textAt } from '../../../records/json';
  import { Resource } from '../../../state/resource.svelte';
  import { router } from '../../../state/router.svelte';
  import { session } from '../../../state/session.svelte';
  import type { Usage } from '../inputs';
  import Results from './Results.svelte';
  import Saving from './Saving.svelte';
  import ScriptSentence from './ScriptSentence.svelte';
  import { NEW_GROUP } from './assignments';
  import { suggest } from './completion';
  import { BY_KEY, operatorPointer } from './documents';
  import { draftKey, readDraft, writeDraft } from './drafts';
  import {
    guessWorld,
    lineOf,
    prepareInterpreter,
    runScript,
    type ScriptInputs,
    type ScriptRun,
  } from './runs';
  import { fieldsOf, findCategory, fittingWindowMs } from './sample';
  import { TEMPLATES, templatesFor } from './templates';

  interface Props {
    /** The stored module; absent for a new script. */
    module?: Schemas['Module'];
    usage: Usage;
    groups: Schemas['GroupSummary'][];
    /** The text that the editor shows if there is no draft. */
    stored: string;
  }
  let { module, usage, groups, stored }: Props = $props();

  /** The pause in typing after which the script runs. */
  const PAUSE_MS = 250;
  const SAMPLE_RECORDS = 200;
  const MANUAL_PAGES: Record<string, string> = { aggregator: 'aggregators', stateful: 'stateful' };

  const key = untrack(() => draftKey(session.user?.principal ?? '', module?.name, router.query('edit')));
  const draft = readDraft(key);
  // The link to the editor has one parameter. With more, the address has inputs of its own.
  if (draft?.search && !location.search.includes('&'))
    router.go(location.pathname + draft.search, { replace: true });

  let name = $state(untrack(() => module?.name ?? draft?.name ?? proposeName()));
  let text = $state(untrack(() => draft?.text ?? stored));
  let others = $state.raw(draft?.others ?? {});
  let isSaved = $state(false);
  let isKept = $state(true);
  $effect(() => {
    const search = `?${router.withQuery({}).split('?')[1] ?? ''}`;
    const isNeeded = !isSaved && (text !== stored || Object.keys(others).length > 0);
    isKept = writeDraft(key, isNeeded ? { name, text, others, search } : undefined);
  });

  let typed = $state.raw(untrack(() => ({ name, text })));
  $effect(() => {
    const next = { name, text };
    const timer = setTimeout(() => (typed = next), PAUSE_MS);
    return () => clearTimeout(timer);
  });

  const topic = $derived(router.query('topic') ?? usage.topic ?? '');
  // The dry run reports why a topic cannot be read.
  const sample = new Resource(async () => ({
    topic,
    records: topic ? await new RecentRecords(topic, SAMPLE_RECORDS).read().catch(() => []) : [],
  }));
  const fields = $derived(fieldsOf(sample.value?.records ?? []));
  const category = $derived(findCategory(sample.value?.records ?? [], fields));
  const templates = $derived(templatesFor(category));
  const isChanged = $derived(
    module ? text !== stored : ![...Object.values(TEMPLATES), templates.partitioner].includes(text),
  );
  const timeField = $derived(fields.find(({ pointer }) => pointer === router.query('time')));
  const fittingMs = $derived(fittingWindowMs(sample.value?.records ?? [], timeField));

  const world = $derived(guessWorld(text));
  /** The versions with which a dry run can compare the script. */
  const versions = $derived(
    world === 'transform' ? (module?.versions.filter(({ worlds }) => worlds.includes(world)) ?? []) : [],
  );
  const against = $derived(Number(router.query('against') ?? module?.active_version));
  const document = $derived.by(() => {
    const { text = '' } = usage.processor ?? {};
    return ['aggregator', 'stateful'].includes(world) && textAt(text, operatorPointer(world))
      ? text
      : undefined;
  });
  const group = $derived(
    router.query('group') ??
      module?.used_by.find(({ kind }) => kind === 'assignor')?.name ??
      groups.find(({ members }) => members > 0)?.group ??
      '',
  );
  const inputs: ScriptInputs = $derived({
    script: text,
    against: versions.some(({ version }) => version === against) ? against : 0,
    world,
    topic,
    from: router.query('from') ?? 'tail:100',
    members: Math.min(999, Number(router.query('members') ?? 3)),
    config: router.query('config')?.trim() ?? usage.config ?? '{}',
    document,
    grouping: {
      by: router.query('by') ?? category?.pointer ?? BY_KEY,
      time: router.query('time') ?? '',
      timeUnit: timeField?.timeUnit,
      window: router.query('windows') ?? 'tumbling',
      sizeMs: Number(router.query('size') ?? fittingMs),
      graceMs: router.query('grace') ? Number(router.query('grace')) : undefined,
    },
    group: group === NEW_GROUP ? '' : group,
    leaving: router.query('leaving') ?? '',
    clock: Number(router.query('clock')) || undefined,
  });
  const configError = $derived(jsonError(inputs.config));

  // As text, equal inputs are equal, and do not start another dry run.
  const request = $derived(
    typed.name && topic && sample.value?.topic === topic && !configError
      ? JSON.stringify([typed.name, { ...inputs, script: typed.text, world: guessWorld(typed.text) }])
      : undefined,
  );
  /** The last run that produced a picture. It stays on screen while the script is half written. */
  let shown = $state.raw<ScriptRun>();
  /**
   * The latest dry run, which the next one waits for. The broker finishes a call even if its request is
   * dropped, so slow runs would otherwise pile up there.
   */
  let running: Promise<unknown> = untrack(() =>
    module ? prepareInterpreter(module.name, 'alter') : prepareInterpreter(proposeName(), 'create'),
  );
  const run = new Resource(async (signal) => {
    if (!request) return undefined;
    const [name, inputs] = JSON.parse(request) as [string, ScriptInputs];
    await running;
    signal.throwIfAborted();
    const started = runScript(name, inputs);
    running = started.catch(() => undefined);
    const result = await started;
    if (!signal.aborted && (result.picture || !result.error)) shown = result;
    return { ...result, text: inputs.script };
  });
  const error = $derived(run.value?.error);
  const isOutdated = $derived(Boolean(error) && !run.value?.picture);

  /**
   * Whether the script is a SQL function. A function keeps its version, so a new version would have no
   * effect.
   */
  const isFunction = $derived(stored.startsWith('sqlFunction('));

  /** Proposes a module name that the user may create. */
  function proposeName(): string {
    const grant = session.user?.grants.find(
      ({ resource, pattern, operations }) =>
        resource === 'module' && pattern === 'prefix' && operations.includes('create'),
    );
    return `${session.may('create', 'module', 'my-script') ? '' : (grant?.name ?? '')}my-script`;
  }

  /** Switches to another world. Each world keeps its text, so looking at another template loses nothing. */
  function changeWorld(next: string, template: string) {
    const { [next]: parked = template, ...rest } = isChanged ? { ...others, [world]: text } : others;
    others = rest;
    text = parked;
  }

  function onsaved() {
    isSaved = true;
    // The page ends before its effect runs again.
    const [next, ...rest] = Object.entries(others);
    writeDraft(
      key,
      next && { name: proposeName(), text: next[1], others: Object.fromEntries(rest), search: '' },
    );
  }
</script>

<svelte:window onbeforeunload={(event) => isChanged && !isKept && event.preventDefault()} />

<PageTitle title={run.value?.title ?? module?.name ?? 'A new script'}>
  {#if topic}<ScriptSentence {inputs} {versions} {usage} {groups} {fields} />{/if}
  {#snippet actions()}
    <a
      class="btn"
      target="levada-manual"
      href={manualHref(`plugins/docs/${MANUAL_PAGES[world] ?? 'scripts'}.md`)}
    >
      Manual
    </a>
  {/snippet}
</PageTitle>

<div class="halves">
  <section class="stack" aria-label="Script">
    {#if !module}
      <div class="wide">
        <div class="seg" role="group" aria-label="Template">
          {#each Object.entries(templates) as [id, template] (id)}
            <button aria-pressed={id === world} onclick={() => changeWorld(id, template)}>{id}</button>
          {/each}
        </div>
      </div>
    {/if}
    <div>
      <CodeEditor
        bind:value={text}
        label="JavaScript"
        rows={18}
        language={async () => (await import('./language')).script((path) => suggest(path, world, fields))}
        {error}
        markedLine={run.value?.text === text ? lineOf(error) : undefined}
      />
      <div class="actions hints dim">
        <span class="opt"><kbd>Tab</kbd> indents</span>
        <span class="opt"><kbd>Esc</kbd> <kbd>Tab</kbd> leaves</span>
        <span class="opt"><kbd>Ctrl Space</kbd> completes</span>
        {#if isChanged}
          <span class={['draft', { wait: !isKept }]}>
            {isKept ? 'Draft kept.' : 'This browser cannot keep the draft.'}
            <button class="link" onclick={() => (text = module ? stored : templates[world])}>
              Discard
            </button>
          </span>
        {/if}
      </div>
    </div>
    {#if isFunction}
      <p class="mid">This is a SQL function. Change it with <code>CREATE OR REPLACE FUNCTION</code>.</p>
    {/if}
    <Saving
      {module}
      bind:name
      inputs={{ ...inputs, outputs: shown?.outputs }}
      works={!error}
      disabled={isFunction || Boolean(configError)}
      {onsaved}
    />
  </section>

  <section class={['stack', { outdated: isOutdated }]} aria-label="Results">
    {#if configError}
      <State kind="error" title="The config is not JSON" text={configError} />
    {:else if run.error}
      <State kind="error" title="The dry run failed" text={run.error.message} />
    {:else if shown?.picture && (shown.picture.world === world || !error)}
      {#if isOutdated}<p class="mid">
          These are the results of the last version of the code that worked.
        </p>{/if}
      <Results run={shown} active={module?.active_version} />
    {:else if error}
      <State kind="empty" title="The results appear when the script works" />
    {:else if !topic || shown}
      <State
        kind="empty"
        title="There are no records to try it on"
        text="Choose a topic with records, or produce some."
      />
    {:else}
      <State
        kind="loading"
        title="Running the script on {topic}"
        text="For its first script, a broker compiles the interpreter. Later runs take a moment."
      />
    {/if}
  </section>
</div>

<style>
  .halves {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(min(440px, 100%), 1fr));
    align-items: start;
    gap: 0 32px;
  }
  section {
    margin-top: 24px;
  }
  .hints {
    gap: 4px 12px;
    margin-top: 4px;
    font-size: 12px;
  }
  .draft {
    margin-left: auto;
  }
  .link {
    padding: 2px 0;
    border: 0;
    background: none;
  }
  .outdated {
    filter: grayscale(1);
  }
</style>
