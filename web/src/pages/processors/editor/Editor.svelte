<!-- @component Builds a new processor or replaces the document of one, by form or as JSON, with a dry run first. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { api, ApiError, unwrap, type Schemas } from '../../../api/client';
  import { listTopics } from '../../../api/lists';
  import { ifFound } from '../../../api/reads';
  import Confirm from '../../../components/Confirm.svelte';
  import Field from '../../../components/Field.svelte';
  import CodeEditor from '../../../components/CodeEditor.svelte';
  import PageTitle from '../../../components/PageTitle.svelte';
  import Problem from '../../../components/Problem.svelte';
  import { href } from '../../../links';
  import { setAt } from '../../../records/edit';
  import { pointerTo } from '../../../records/json';
  import { Action, Resource } from '../../../state/resource.svelte';
  import { router } from '../../../state/router.svelte';
  import {
    controlProcessor,
    dryRunProcessor,
    putProcessor,
    readProcessor,
    resetProcessor,
    type Processor,
  } from '../requests';
  import DocumentForm from './DocumentForm.svelte';
  import DryRunRows from './DryRunRows.svelte';
  import { VALUE } from './codecs';
  import { Draft, OUTPUTS } from './draft.svelte';

  let { existing, onchange }: { existing?: Processor; onchange?: () => void } = $props();

  const MODULE_PLACES = { transform: '/steps/0/transform', aggregator: '/aggregate', stateful: '/stateful' };
  const RULES_EXAMPLE = JSON.stringify({ 'fraud.rules': { limit: 500, old: null } });

  const draft = new Draft(untrack(() => existing?.text ?? documentFromAddress()));
  const topics = new Resource(async () =>
    (await listTopics()).filter(({ internal }) => !internal).map(({ name }) => name),
  );
  const action = new Action();
  let name = $state(untrack(() => existing?.name ?? ''));
  let tried = $state.raw<{ text: string; until?: number; rules?: string; run: Schemas['ProcessorDryRun'] }>();
  let discarding = $state(false);
  let untilText = $state('');
  const hasDeadlines = $derived(Boolean(draft.get('/stateful') ?? draft.get('/window')));
  const until = $derived(hasDeadlines && untilText ? new Date(untilText).getTime() : undefined);
  let rulesText = $state('');
  const hasRules = $derived(draft.text.includes('"rules_topic"'));
  const rules = $derived(hasRules && rulesText.trim() ? rulesText : undefined);

  /**
   * Builds the initial definition from the URL. Other pages link to the form with a source, and with a module
   * and its config.
   */
  function documentFromAddress(): string {
    const document = JSON.stringify({
      sources: [{ topic: router.query('source') }],
      sink: { format: 'json' },
    });
    const [world, place] = Object.entries(MODULE_PLACES).find(([world]) => router.query(world)) ?? [];
    if (!world || !place) return document;
    const use = JSON.stringify({ module: router.query(world) });
    return setAt(document, place, setAt(use, '/config', VALUE.toJson(router.query('config') ?? '')));
  }

  async function perform(work: () => Promise<void>) {
    await action.run(work);
    draft.error = action.error;
  }

  /**
   * Sends the definition. If the broker rejects it because a topic for its results is missing, creates that
   * topic.
   */
  async function withTopics<T>(
    send: () => Promise<T>,
    pointers = [
      '/sink/topic',
      '/late/topic',
      ...draft.names(OUTPUTS).map((name) => `${OUTPUTS}${pointerTo(name)}/topic`),
    ],
  ): Promise<T> {
    try {
      return await send();
    } catch (error) {
      const missing = pointers.find(
        (pointer) =>
          ApiError.from(error).at(pointer) &&
          draft.string(pointer) &&
          !topics.value?.includes(draft.string(pointer)),
      );
      if (!missing) throw error;
      await unwrap(api.POST('/v1/topics', { body: { name: draft.string(missing) } }));
      topics.refresh();
      return withTopics(
        send,
        pointers.filter((pointer) => pointer !== missing),
      );
    }
  }

  async function dryRun() {
    const { text } = draft;
    const inputs = { text, until, rules };
    const options = { compare: Boolean(existing), until, rules: rules && VALUE.toJson(rules) };
    const run = await withTopics(() => dryRunProcessor(name || 'new', text, options));
    tried = { ...inputs, run };
  }

  async function save() {
    if (!existing && (await ifFound(readProcessor(name))))
      throw new ApiError(`The processor ${name} exists. Choose another name, or edit that processor.`);
    await withTopics(() => putProcessor(name, draft.text));
    onchange?.();
    router.go(href('processors', name));
  }

  async function resetAndSave() {
    const wasRunning = existing?.state === 'running';
    await controlProcessor(name, 'pause');
    await resetProcessor(name, { start: 'earliest' });
    await putProcessor(name, draft.text);
    if (wasRunning) await controlProcessor(name, 'resume');
    onchange?.();
    router.go(href('processors', name));
  }

  function onsubmit(event: SubmitEvent) {
    event.preventDefault();
    void perform(save);
  }
</script>

<PageTitle title={existing ? `Edit ${name}` : 'New processor'}>
  <p>
    {existing
      ? 'A dry run shows which rows would differ. The new definition takes over at the next commit.'
      : 'Fill in the form or edit the JSON. A dry run shows the rows for real records, and stores none of them.'}
  </p>
</PageTitle>

<form class="two" {onsubmit}>
  <div class="stack">
    {#if !existing}<Field label="Name"><input required autocomplete="off" bind:value={name} /></Field>{/if}
    <DocumentForm {draft} topics={topics.value ?? []} />
  </div>
  <div class="stack">
    <CodeEditor label="Definition" rows={16} error={draft.syntaxError} bind:value={draft.text} />
    {#if hasDeadlines}
      <Field
        label="Dry run until"
        hint="After the last record, stream time moves there, so that timers fire and windows close."
        error={draft.error?.at('/until')}
      >
        <input type="datetime-local" step="1" bind:value={untilText} />
      </Field>
    {/if}
    {#if hasRules}
      <Field
        label="Dry run with changed rules"
        hint="JSON with new values by topic and key; null deletes a rule. The dry run shows the rows that would differ."
        error={draft.error?.at('/rules')}
      >
        <textarea class="mono" rows="3" spellcheck="false" placeholder={RULES_EXAMPLE} bind:value={rulesText}
        ></textarea>
      </Field>
    {/if}
    <Problem error={draft.error} />
    <div class="actions" aria-busy={action.busy}>
      <button class="btn" type="button" disabled={Boolean(draft.syntaxError)} onclick={() => perform(dryRun)}>
        Dry run
      </button>
      <button class="btn go" disabled={Boolean(draft.syntaxError)}>
        {existing ? 'Replace definition' : 'Create processor'}
      </button>
      {#if draft.error?.problem?.code === 'processor-state-conflict'}<button
          class="btn danger"
          type="button"
          onclick={() => (discarding = true)}
        >
          Reset and replace
        </button>{/if}
      <a class="btn" href={href('processors', existing?.name)}>Cancel</a>
      {#if action.busy}<span class="dim" role="status">Waiting for the broker</span>{/if}
    </div>
  </div>
</form>

{#if tried?.text === draft.text && tried.until === until && tried.rules === rules}
  <DryRunRows run={tried.run} triesRules={Boolean(rules)} />
{/if}
{#if discarding}
  <Confirm
    title="Reset and replace {name}"
    {name}
    action="Discard the state"
    onconfirm={resetAndSave}
    onclose={() => (discarding = false)}
  >
    <p>
      All windows, values and timers in its state will be lost. It then reads its sources from the start, and
      writes new rows after those that are in the sink.
    </p>
  </Confirm>
{/if}

<style>
  form {
    margin-top: 28px;
  }
</style>
