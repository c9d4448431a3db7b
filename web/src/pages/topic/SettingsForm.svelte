<!-- @component All settings of a topic with meaning, default and unit. It sends only those that the user has changed. -->
<script lang="ts">
  import { api, rawBody, unwrap } from '../../api/client';
  import Confirm from '../../components/Confirm.svelte';
  import Problem from '../../components/Problem.svelte';
  import { plural } from '../../format';
  import { textAt, unquote } from '../../records/json';
  import { Action } from '../../state/resource.svelte';
  import {
    choicesOf,
    describeLoss,
    encodeSetting,
    expandUnit,
    explainSetting,
    rankOf,
    type Setting,
  } from './settings';

  interface Props {
    topic: string;
    settings: Setting[];
    /** The topic as JSON text: the config of a module can have numbers of any size. */
    topicJson: string;
    readonly: boolean;
    onchange: () => void;
  }
  let { topic, settings, topicJson, readonly, onchange }: Props = $props();

  const request = new Action();
  let edits = $state<Record<string, string>>({});
  let confirming = $state(false);
  let saved = $state(false);
  let config = $derived(textAt(topicJson, '/config') ?? '');

  const rows = $derived(
    settings
      .toSorted((a, b) => rankOf(a) - rankOf(b))
      .map((setting) => {
        const stored = unquote(textAt(config, `/${setting.name}`) ?? '');
        // Some defaults depend on the topic.
        const isSet = textAt(topicJson, `/config/${setting.name}`) !== undefined;
        const own = isSet ? undefined : textAt(topicJson, `/effective_config/${setting.name}`);
        return {
          ...setting,
          stored,
          text: expandUnit(setting.unit, edits[setting.name] ?? stored),
          fallback: unquote(own ?? JSON.stringify(setting.default_value)),
        };
      }),
  );
  const changed = $derived(rows.filter(({ text, stored }) => text !== stored));
  const losses = $derived(
    changed.flatMap(
      ({ name, stored, text, fallback }) => describeLoss(name, stored || fallback, text || fallback) ?? [],
    ),
  );

  async function save() {
    const members = changed.map((row) => `"${row.name}":${encodeSetting(row, row.text)}`);
    const body = rawBody(`{"config":{${members.join(',')}}}`);
    saved = await request.run(async () => {
      const response = await unwrap(
        api.PATCH('/v1/topics/{topic}', { params: { path: { topic } }, parseAs: 'text', ...body }),
      );
      config = textAt(response, '/config') ?? '';
      edits = {};
      onchange();
    });
  }

  function submit(event: SubmitEvent) {
    event.preventDefault();
    if (losses.length > 0) confirming = true;
    else if (changed.length > 0) void save();
  }

  function discard() {
    edits = {};
    saved = false;
    request.error = undefined;
  }
</script>

<form onsubmit={submit}>
  {#each rows as row (row.name)}
    {const { name, meaning, rule, unit, text, fallback } = $derived(row)}
    {const error = $derived(request.error?.at(`/config/${name}`))}
    {const explained = $derived(explainSetting(row, text || fallback))}
    <div class="setting">
      <div>
        <label for={name}><b>{name}</b></label>
        {#if row.stored}<span class="tag on">set</span>{/if}
        <p class="meaning mid">{meaning}.</p>
      </div>
      <div>
        <div class="actions">
          <input
            id={name}
            class="mono"
            value={edits[name] ?? row.stored}
            list="{name}-choices"
            placeholder={fallback}
            {readonly}
            autocomplete="off"
            spellcheck="false"
            aria-invalid={Boolean(error)}
            aria-describedby="{name}-note"
            oninput={(event) => (edits[name] = event.currentTarget.value)}
          />
          <datalist id="{name}-choices">
            {#each choicesOf(row) as choice, index (index)}<option value={choice}></option>{/each}
          </datalist>
          <span class="unit mid">
            {(edits[name] ?? text) === text ? unit : ''}
            {#if explained}= <b>{explained}</b>{/if}
          </span>
        </div>
        <small id="{name}-note" class={error ? 'fail' : 'dim'}>
          {error ?? `Default: ${explainSetting(row, fallback) ?? (fallback || 'none')}. Allowed: ${rule}.`}
        </small>
      </div>
    </div>
  {/each}
  {#if !readonly}
    <div class="bar stack">
      <Problem error={request.error} />
      <div class="actions">
        <button class="btn go" disabled={changed.length === 0}>
          Save {changed.length ? plural(changed.length, 'change') : 'changes'}
        </button>
        {#if changed.length > 0}<button class="btn" type="button" onclick={discard}>Discard</button>{/if}
        <span class="mid" role="status">
          {saved && changed.length === 0
            ? 'The settings are saved.'
            : 'An empty field uses the default. You can type 7 d or 2 GiB.'}
        </span>
      </div>
    </div>
  {/if}
</form>

{#if confirming}
  <Confirm
    title="This change can delete records"
    name={topic}
    action="Save and delete records"
    onconfirm={save}
    onclose={() => (confirming = false)}
  >
    <p><b>{losses.join(' ')}</b> You cannot undo this.</p>
  </Confirm>
{/if}

<style>
  .setting {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(300px, 1fr));
    gap: 8px 40px;
    padding: 14px 0 10px;
  }
  .setting + .setting {
    border-top: 1px solid var(--line);
  }
  .meaning::first-letter {
    text-transform: uppercase;
  }
  input {
    flex: 1;
    scroll-margin-bottom: 140px;
  }
  .unit {
    width: 120px;
  }
  small {
    font-size: 12px;
  }
  .bar {
    position: sticky;
    bottom: 0;
    padding: 12px 0;
    border-top: 1px solid var(--line-2);
    background: var(--ground);
  }

  @media (max-width: 760px) {
    .bar {
      bottom: 56px;
    }
  }
</style>
