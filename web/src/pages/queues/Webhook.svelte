<!-- @component The webhook of a queue with its last failure, and its secret the one time that it can be read. -->
<script lang="ts">
  import { api, unwrap, type Schemas } from '../../api/client';
  import type { Queue } from '../../api/lists';
  import { ifFound } from '../../api/reads';
  import CodeSheet from '../../components/CodeSheet.svelte';
  import Confirm from '../../components/Confirm.svelte';
  import Loaded from '../../components/Loaded.svelte';
  import State from '../../components/State.svelte';
  import Status from '../../components/Status.svelte';
  import Time from '../../components/Time.svelte';
  import Warnings from '../../components/Warnings.svelte';
  import { formatDuration, plural } from '../../format';
  import { href } from '../../links';
  import { Resource } from '../../state/resource.svelte';
  import { router } from '../../state/router.svelte';
  import { session } from '../../state/session.svelte';
  import WebhookForm from './WebhookForm.svelte';

  let {
    queue,
    secret = $bindable(),
    onchange,
  }: { queue: Queue; secret?: string; onchange: () => void } = $props();

  const { name, has_webhook } = $derived(queue);
  const params = $derived({ path: { queue: name } });
  let deleting = $state(false);

  // The text keeps the digits of the steps. An empty text says that there is no webhook.
  const resource = new Resource(async () => {
    if (!has_webhook) return '';
    return (await ifFound(unwrap(api.GET('/v1/queues/{queue}/webhook', { params, parseAs: 'text' })))) ?? '';
  }, 2000);

  function show(generated?: string) {
    secret = generated ?? secret;
    router.setQuery({ edit: undefined }, { replace: true });
    resource.refresh();
    onchange();
  }

  async function deleteWebhook() {
    await unwrap(api.DELETE('/v1/queues/{queue}/webhook', { params }));
    secret = undefined;
    show();
  }
</script>

<div class="stack">
  {#if secret}
    <div class="stack" role="group" aria-label="New secret" tabindex="-1" {@attach (box) => box.focus()}>
      <CodeSheet title="Copy the secret now: the broker does not show it again" text={secret}>
        <button class="btn small" onclick={() => (secret = undefined)}>Hide the secret</button>
      </CodeSheet>
      <p class="mid">Your endpoint checks each signature with it, with any library for Standard Webhooks.</p>
    </div>
  {/if}
  <Loaded {resource} what="the webhook">
    {#snippet children(text)}
      {#if router.query('edit')}
        <WebhookForm queue={name} stored={text} onsave={show} />
      {:else if text}
        {const webhook = $derived(JSON.parse(text) as Schemas['Webhook'])}
        {const failure = $derived(webhook.last_error)}
        <div>
          <h2 class="mono">{webhook.url}</h2>
          <div class="facts">
            {#if queue.paused}<Status kind="waiting" text="paused" />
            {:else if failure?.failures_in_a_row}
              <Status kind="failed" text="{plural(failure.failures_in_a_row, 'failure')} in a row" />
            {:else}<Status kind="running" text="running" />{/if}
            <span>posts the <b>{webhook.body}</b></span>
            <span>{plural(webhook.concurrency, 'request')} at a time</span>
            <span>timeout <b>{formatDuration(webhook.timeout_ms)}</b></span>
            {#if webhook.steps.length > 0}<span>{plural(webhook.steps.length, 'step')}</span>{/if}
            {#if webhook.reply_topic}
              <span>
                stores replies {webhook.reply_with_record ? 'with their records ' : ''}in
                <a href={href('topics', webhook.reply_topic)}>{webhook.reply_topic}</a>
              </span>
            {/if}
            {#if webhook.header_names?.length}<span>with your headers</span>{/if}
            {#if session.login?.required}<span>owner <b>{webhook.owner}</b></span>{/if}
          </div>
        </div>
        <Warnings causes={webhook.warning ? [webhook.warning] : []} />
        {#if failure}<p class={failure.failures_in_a_row ? 'fail' : 'mid'}>
            Last failure, <Time ms={failure.at} ago />: {failure.reason}
          </p>{/if}
        <div class="actions">
          <a class="btn" href={router.withQuery({ edit: 1 })}>Edit webhook</a>
          <button class="btn danger" onclick={() => (deleting = true)}>Delete webhook</button>
        </div>
      {:else}
        <State
          kind="empty"
          title="{name} has no webhook"
          text="With a webhook, the broker is the worker: it signs each record and posts it to your URL. A status of 2xx accepts the record, and a failure is retried."
        >
          <a class="btn go" href={router.withQuery({ edit: 1 })}>Set a webhook</a>
        </State>
      {/if}
    {/snippet}
  </Loaded>
</div>

{#if deleting}
  <Confirm
    title="Delete the webhook of {name}"
    {name}
    action="Delete webhook"
    onconfirm={deleteWebhook}
    onclose={() => (deleting = false)}
  >
    <p>Its secret and its headers will be lost. The queue keeps its unfinished records for other workers.</p>
  </Confirm>
{/if}

<style>
  .stack {
    overflow-wrap: anywhere;
    outline: none;
  }
  h2 {
    font-size: 15px;
  }
</style>
