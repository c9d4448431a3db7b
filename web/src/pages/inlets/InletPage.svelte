<!-- @component One inlet: its address, and its last deliveries. The title says how the newest one has ended. -->
<script lang="ts">
  import { api, unwrap } from '../../api/client';
  import CodeSheet from '../../components/CodeSheet.svelte';
  import Confirm from '../../components/Confirm.svelte';
  import Loaded from '../../components/Loaded.svelte';
  import Notice from '../../components/Notice.svelte';
  import PageTitle from '../../components/PageTitle.svelte';
  import State from '../../components/State.svelte';
  import Time from '../../components/Time.svelte';
  import Warnings from '../../components/Warnings.svelte';
  import { href, moduleHref } from '../../links';
  import { Resource } from '../../state/resource.svelte';
  import { router } from '../../state/router.svelte';
  import { session } from '../../state/session.svelte';
  import Deliveries from './Deliveries.svelte';
  import { loginOf, senderOf } from './inlet';
  import InletDialog from './InletDialog.svelte';

  let { name }: { name: string } = $props();

  const params = $derived({ path: { inlet: name } });
  const resource = new Resource(() => unwrap(api.GET('/v1/inlets/{inlet}', { params })), 5000);
  const last = new Resource(() => unwrap(api.GET('/v1/inlets/{inlet}/deliveries', { params })), 1000);
  let deleting = $state(false);

  const title = $derived.by(() => {
    if (resource.value?.needs_secret) return `${name} needs its secret again`;
    if (resource.value?.waiting) return `${name} waits for its owner`;
    if (!last.value) return name;
    const [newest] = last.value.deliveries;
    if (!newest) return `${name} waits for a delivery`;
    return newest.status >= 300 ? `The last delivery to ${name} has failed` : `${name} receives deliveries`;
  });

  function closeEditor() {
    router.setQuery({ edit: undefined }, { replace: true });
    resource.refresh();
  }

  async function deleteInlet() {
    await unwrap(api.DELETE('/v1/inlets/{inlet}', { params }));
    router.go(href('inlets'));
  }
</script>

<PageTitle {title}>
  {#if resource.value}
    {const { document, owner, old_secret_until } = $derived(resource.value)}
    <div class="facts">
      <span>stores in <a class="link" href={href('topics', document.topic)}>{document.topic}</a></span>
      <span>authenticated by <b>{loginOf(resource.value)}</b></span>
      {#if document.decoder}
        {const { module } = $derived(document.decoder)}
        <span>decoder <a class="link" href={moduleHref(module)}>{module}</a></span>
      {/if}
      {#if old_secret_until}<span>the old secret is valid until <Time ms={old_secret_until} /></span>{/if}
      {#if session.login?.required}<span>owner <b>{owner}</b></span>{/if}
    </div>
  {/if}
  {#snippet actions()}
    {#if resource.value}
      <a class="btn" href={router.withQuery({ edit: 1 })}>Edit inlet</a>
      <button class="btn danger" onclick={() => (deleting = true)}>Delete inlet</button>
    {/if}
  {/snippet}
</PageTitle>

<Loaded {resource} what="the inlet">
  {#snippet children(inlet)}
    <section class="stack">
      {#if inlet.needs_secret}
        <Notice title="A backup has no secrets">
          Edit the inlet, and paste its secret. Until then, senders get 503.
        </Notice>
      {/if}
      {#if inlet.waiting}<Notice title="Senders get 503">{inlet.waiting}</Notice>{/if}
      <CodeSheet title="Give this address to {senderOf(inlet) ?? 'the sender'}" text={inlet.url} />
    </section>
    <Loaded resource={last} what="the deliveries">
      {#snippet children({ deliveries, missing_nodes, warnings })}
        <section class="stack">
          <Warnings causes={warnings} />
          {#each missing_nodes as node (node)}<p class="wait">
              Node {node} does not answer, so its deliveries are missing.
            </p>{/each}
          {#if deliveries.length > 0}
            <h2>Last deliveries</h2>
            <Deliveries {deliveries} topic={inlet.document.topic} />
          {:else}
            <State
              kind="empty"
              title="No deliveries since the broker has started"
              text="Send a test event. It appears here, also if it fails."
            />
          {/if}
        </section>
      {/snippet}
    </Loaded>
    {#if router.query('edit')}<InletDialog {inlet} onclose={closeEditor} />{/if}
  {/snippet}
</Loaded>

{#if deleting}
  <Confirm
    title="Delete the inlet {name}"
    {name}
    action="Delete inlet"
    onconfirm={deleteInlet}
    onclose={() => (deleting = false)}
  >
    <p>Its sender will get 404. The topic keeps its records.</p>
  </Confirm>
{/if}
