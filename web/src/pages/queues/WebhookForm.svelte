<!-- @component Sets a webhook. Its steps have the fields of a processor's steps. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { api, rawBody, unwrap } from '../../api/client';
  import Notice from '../../components/Notice.svelte';
  import Problem from '../../components/Problem.svelte';
  import { objectOf } from '../../records/edit';
  import { readFields } from '../../records/json';
  import { Action } from '../../state/resource.svelte';
  import { router } from '../../state/router.svelte';
  import { DURATION, REQUIRED_TEXT, VALUE } from '../processors/editor/codecs';
  import { Draft } from '../processors/editor/draft.svelte';
  import DraftField from '../processors/editor/DraftField.svelte';
  import FormPart from '../processors/editor/FormPart.svelte';
  import StepFields from '../processors/editor/StepFields.svelte';

  interface Props {
    queue: string;
    /** The webhook as JSON text; empty for a new one. */
    stored: string;
    /** Called after saving, with the secret if the broker has generated one. */
    onsave: (secret?: string) => void;
  }
  let { queue, stored, onsave }: Props = $props();

  const EDITED = [
    'url',
    'concurrency',
    'timeout_ms',
    'steps',
    'body',
    'reply_topic',
    'reply_with_record',
    'reply_statuses',
  ];

  const request = new Action();
  const draft = new Draft(
    objectOf(readFields(untrack(() => stored)).filter(({ name }) => EDITED.includes(name))),
  );

  const allowFlag = $derived(draft.get('/reply_topic') ? '--webhook-reply-allow' : '--webhook-allow');

  async function save(event: SubmitEvent) {
    event.preventDefault();
    const options = { params: { path: { queue } }, ...rawBody(draft.text) };
    await request.run(async () =>
      onsave((await unwrap(api.PUT('/v1/queues/{queue}/webhook', options))).secret),
    );
    draft.error = request.error;
  }
</script>

<form class="stack" onsubmit={save}>
  <DraftField
    {draft}
    pointer="/url"
    label="URL"
    codec={REQUIRED_TEXT}
    placeholder="https://example.com/jobs"
  />
  <div>
    <StepFields {draft} />
    <FormPart title="Request">
      <DraftField
        {draft}
        pointer="/body"
        label="Body"
        options={{ value: 'the value', record: 'the record' }}
      />
      <DraftField {draft} pointer="/concurrency" label="Requests at a time" codec={VALUE} placeholder="8" />
      <DraftField {draft} pointer="/timeout_ms" label="Timeout" codec={DURATION} placeholder="15 s" />
    </FormPart>
    <FormPart title="Replies">
      <DraftField
        {draft}
        pointer="/reply_topic"
        label="Reply topic"
        hint="It gets the status and the body of each successful response"
      />
      <DraftField
        {draft}
        pointer="/reply_with_record"
        label="A reply has"
        codec={VALUE}
        options={{ false: 'the response', true: 'the response and the record' }}
      />
      <DraftField
        {draft}
        pointer="/reply_statuses"
        label="Further statuses"
        codec={VALUE}
        placeholder="[404]"
        hint="Responses with these statuses are replies too"
      />
    </FormPart>
  </div>
  <DraftField
    {draft}
    pointer="/headers"
    label="Headers"
    codec={VALUE}
    placeholder={JSON.stringify({ Authorization: 'Bearer …' })}
    hint={stored
      ? 'An empty field keeps the headers, unless the host changes, or with replies the URL or their topic. {} removes them'
      : 'The broker never shows them again'}
  />
  <DraftField
    {draft}
    pointer="/secret"
    label="Secret"
    placeholder="whsec_…"
    hint={stored
      ? 'An empty field keeps the secret. After a change, both secrets sign for a day'
      : 'With an empty field, the broker generates one'}
  />
  <Problem error={request.error} />
  {#if request.error?.problem?.code === 'address-not-allowed'}
    <Notice title="The broker calls only allowed addresses">
      An operator allows this host with <code>levada serve {allowFlag} HOST</code>, on every node. The entry
      <code>public</code> allows HTTPS to the whole internet.
    </Notice>
  {/if}
  <div class="actions">
    <button class="btn go">Save webhook</button>
    <a class="btn" href={router.withQuery({ edit: undefined })}>Cancel</a>
  </div>
</form>

<style>
  form {
    max-width: 720px;
  }
</style>
