<!-- @component Creates an inlet and opens it, or changes one. The fields that it does not show stay as they are. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { api, ApiError, rawBody, unwrap } from '../../api/client';
  import { listModules, listTopics } from '../../api/lists';
  import { ifFound } from '../../api/reads';
  import Field from '../../components/Field.svelte';
  import FormDialog from '../../components/FormDialog.svelte';
  import { href } from '../../links';
  import { Resource } from '../../state/resource.svelte';
  import { router } from '../../state/router.svelte';
  import { Draft } from '../processors/editor/draft.svelte';
  import { PRESETS, type Inlet } from './inlet';

  let { inlet, onclose }: { inlet?: Inlet; onclose: () => void } = $props();

  const before = untrack(() => inlet);
  const topics = new Resource(listTopics);
  const modules = new Resource(listModules);
  let name = $state(before?.name ?? '');
  let topic = $state(before?.document.topic ?? '');
  let preset = $state(before?.document.preset ?? '');
  let decoder = $state(before?.document.decoder?.module ?? '');
  let secret = $state('');

  const secretHint = $derived(
    before?.has_secret
      ? 'An empty field keeps the secret. After a change, both secrets are valid for a day'
      : (PRESETS[preset]?.secret ??
          'The sender puts it into Authorization, or after the address. Without one, it needs a token'),
  );

  async function save() {
    const params = { path: { inlet: name } };
    // The text keeps the digits of the decoder's config.
    const stored = await ifFound(unwrap(api.GET('/v1/inlets/{inlet}', { params, parseAs: 'text' })));
    if (stored && !before) throw new ApiError(`The inlet ${name} exists. Choose another name.`);
    const draft = new Draft(new Draft(stored ?? '{}').get('/document') ?? '{}');
    const fields = {
      '/topic': topic,
      '/preset': preset,
      '/secret': secret.trim(),
      [decoder ? '/decoder/module' : '/decoder']: decoder,
    };
    for (const [pointer, text] of Object.entries(fields))
      draft.set(pointer, text ? JSON.stringify(text) : undefined);
    await unwrap(api.PUT('/v1/inlets/{inlet}', { params, ...rawBody(draft.text) }));
    router.go(href('inlets', name), { replace: true });
  }
</script>

<FormDialog
  title={before ? `Edit ${name}` : 'Create an inlet'}
  action={before ? 'Save inlet' : 'Create inlet'}
  onsubmit={save}
  {onclose}
>
  {#if !before}
    <Field label="Name" hint="Its address ends with /in/{name || 'NAME'}">
      <input required autocomplete="off" autocapitalize="off" spellcheck="false" bind:value={name} />
    </Field>
  {/if}
  <Field label="Sender">
    <select bind:value={preset}>
      <option value="">Any client</option>
      {#each Object.entries(PRESETS) as [value, { sender }] (value)}<option {value}>{sender}</option>{/each}
    </select>
  </Field>
  <Field label="Secret" hint={secretHint}>
    <input
      type="password"
      autocomplete="new-password"
      required={Boolean(preset) && !before}
      bind:value={secret}
    />
  </Field>
  <Field label="Topic" hint="Invalid values go to {topic || 'TOPIC'}.dead-letter">
    <input required autocomplete="off" autocapitalize="off" list="inlet-topics" bind:value={topic} />
  </Field>
  <datalist id="inlet-topics">
    {#each topics.value?.filter(({ internal }) => !internal) ?? [] as { name } (name)}<option value={name}
      ></option>{/each}
  </datalist>
  <Field
    label="Decoder"
    hint="Optional: a transform that makes the records. JSON, forms, CSV and text need none"
  >
    <input autocomplete="off" autocapitalize="off" list="inlet-modules" bind:value={decoder} />
  </Field>
  <datalist id="inlet-modules">
    {#each modules.value ?? [] as { name } (name)}<option value={name}></option>{/each}
  </datalist>
</FormDialog>
