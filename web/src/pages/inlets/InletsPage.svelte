<!-- @component All inlets with their addresses. -->
<script lang="ts">
  import { api, unwrap } from '../../api/client';
  import Loaded from '../../components/Loaded.svelte';
  import PageButtons from '../../components/PageButtons.svelte';
  import PageTitle from '../../components/PageTitle.svelte';
  import Scroller from '../../components/Scroller.svelte';
  import State from '../../components/State.svelte';
  import Status from '../../components/Status.svelte';
  import Time from '../../components/Time.svelte';
  import { plural } from '../../format';
  import { href } from '../../links';
  import { Resource } from '../../state/resource.svelte';
  import { router } from '../../state/router.svelte';
  import { session } from '../../state/session.svelte';
  import { healthOf, loginOf, senderOf } from './inlet';
  import InletDialog from './InletDialog.svelte';

  const PAGE_SIZE = 15;

  const list = new Resource(() => unwrap(api.GET('/v1/inlets')), 5000);
  let page = $state(0);

  const inlets = $derived(list.value?.inlets ?? []);
</script>

<PageTitle title={inlets.length ? plural(inlets.length, 'inlet') : 'Inlets'}>
  <p>
    An inlet is an HTTP ingest endpoint for another service. It verifies each signature, and stores each
    delivery once.
  </p>
  {#snippet actions()}<a class="btn go" href={router.withQuery({ new: 1 })}>Create an inlet</a>{/snippet}
</PageTitle>

<Loaded resource={list} what="the inlets">
  {#if inlets.length === 0}
    <State
      kind="empty"
      title={session.hasAllPermissions ? 'No inlets yet' : 'No inlets that you may see'}
      text="Choose a sender such as GitHub, Stripe or Slack, and paste its secret. Its events then arrive in a topic."
    />
  {:else}
    <section>
      {#each list.value?.missing_nodes ?? [] as node (node)}
        <p class="wait">Node {node} does not answer, so its deliveries are missing.</p>
      {/each}
      <Scroller label="Inlets">
        <table class="wraps">
          <thead>
            <tr>
              <th>Inlet</th><th>Topic</th><th>Last delivery</th><th class="opt">Last success</th>
              <th class="opt">Authentication</th><th class="opt">Address</th>
            </tr>
          </thead>
          <tbody>
            {#each inlets.slice(page * PAGE_SIZE, (page + 1) * PAGE_SIZE) as inlet (inlet.name)}
              <tr>
                <td>
                  <a href={href('inlets', inlet.name)}><b>{inlet.name}</b></a>
                  {#if senderOf(inlet)}<span class="tag">{senderOf(inlet)}</span>{/if}
                </td>
                <td class="mid">{inlet.document.topic}</td>
                <td><Status {...healthOf(inlet)} /></td>
                <td class="mid opt">
                  {#if inlet.health?.last_success_at}<Time ms={inlet.health.last_success_at} ago />{/if}
                </td>
                <td class="mid opt">{loginOf(inlet)}</td>
                <td class="mono mid opt">{inlet.url}</td>
              </tr>
            {/each}
          </tbody>
        </table>
      </Scroller>
      <PageButtons bind:page size={PAGE_SIZE} total={inlets.length} what="inlets" />
    </section>
  {/if}
</Loaded>

{#if router.query('new')}
  <InletDialog onclose={() => router.setQuery({ new: undefined }, { replace: true })} />
{/if}
