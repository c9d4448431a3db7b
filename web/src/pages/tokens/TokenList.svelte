<!-- @component The tokens that the user may manage. It rotates and revokes them. -->
<script lang="ts">
  import { readTokens } from '../../api/access';
  import { api, unwrap, type Schemas } from '../../api/client';
  import Confirm from '../../components/Confirm.svelte';
  import CursorButtons from '../../components/CursorButtons.svelte';
  import Field from '../../components/Field.svelte';
  import FormDialog from '../../components/FormDialog.svelte';
  import Loaded from '../../components/Loaded.svelte';
  import QueryFilter from '../../components/QueryFilter.svelte';
  import Scroller from '../../components/Scroller.svelte';
  import State from '../../components/State.svelte';
  import Status from '../../components/Status.svelte';
  import Time from '../../components/Time.svelte';
  import { formatDateTime } from '../../format';
  import { href } from '../../links';
  import { now } from '../../state/clock';
  import { Resource } from '../../state/resource.svelte';
  import { router } from '../../state/router.svelte';
  import { session } from '../../state/session.svelte';
  import { DAY_MS, expiryOf, HOUR_MS } from './tokens';

  interface Props {
    created?: Schemas['CreatedToken'];
    oncreate: (token: Schemas['CreatedToken']) => void;
  }
  let { created, oncreate }: Props = $props();

  const GRACES: Record<string, number> = {
    'At once': 0,
    'After 1 hour': HOUR_MS,
    'After 1 day': DAY_MS,
    'After 7 days': 7 * DAY_MS,
  };

  const principal = $derived(router.query('principal'));
  const cursor = $derived(router.query('cursor'));
  const resource = new Resource(() => {
    void created;
    return readTokens(principal, cursor);
  }, 10_000);
  let rotating = $state.raw<Schemas['Token']>();
  let revoking = $state.raw<Schemas['Token']>();
  let grace = $state('After 1 hour');

  /**
   * Orders tokens by principal, then newest first. The broker sorts by id, so only a list that fits on one
   * page can be reordered.
   */
  function byPrincipal(a: Schemas['Token'], b: Schemas['Token']): number {
    return a.principal.localeCompare(b.principal) || b.created_at - a.created_at;
  }

  async function rotate(id: string) {
    const request = { params: { path: { id } }, body: { grace_ms: GRACES[grace] } };
    oncreate(await unwrap(api.POST('/v1/tokens/{id}/rotate', request)));
  }

  async function revoke(id: string) {
    await unwrap(api.DELETE('/v1/tokens/{id}', { params: { path: { id } } }));
    resource.refresh();
  }
</script>

<div class="filters">
  {#if session.mayManage}<QueryFilter parameter="principal" label="Filter by principal (whole name)" />{/if}
</div>
<Loaded {resource} what="the tokens">
  {#snippet children({ tokens, next_cursor })}
    {#if tokens.length === 0}
      <State
        kind="empty"
        title={principal ? `${principal} has no tokens` : cursor ? 'No more tokens' : 'No tokens yet'}
        text="Give each device or service a principal of its own, so that you can revoke one alone."
      />
    {:else}
      <Scroller label="Tokens">
        <table>
          <thead>
            <tr>
              <th>Principal</th><th class="opt">Description</th><th class="opt">Id</th><th class="opt">
                Created
              </th>
              <th class="opt">State</th><th><span class="hide">Actions</span></th>
            </tr>
          </thead>
          <tbody>
            {#each cursor || next_cursor ? tokens : tokens.toSorted(byPrincipal) as token (token.id)}
              {const expiry = $derived(expiryOf(token.expires_at, now()))}
              <tr>
                <td class="prose">
                  <a href={href('grants', undefined, { to: token.principal })}><b>{token.principal}</b></a>
                  <div class="narrow mid">
                    {token.description || token.id}<br /><Status {...expiry} />
                  </div>
                </td>
                <td class="prose mid opt">{token.description}</td>
                <td class="mono mid opt">{token.id}</td>
                <td class="mid opt"><Time ms={token.created_at} ago /></td>
                <td class="opt" title={token.expires_at ? formatDateTime(token.expires_at) : undefined}>
                  <Status {...expiry} />
                </td>
                <td class="buttons">
                  <button
                    class="btn small"
                    aria-label="Rotate {token.id} of {token.principal}"
                    onclick={() => (rotating = token)}
                  >
                    Rotate
                  </button>
                  <button
                    class="btn small"
                    aria-label="Revoke {token.id} of {token.principal}"
                    onclick={() => (revoking = token)}
                  >
                    Revoke
                  </button>
                </td>
              </tr>
            {/each}
          </tbody>
        </table>
      </Scroller>
    {/if}
    <CursorButtons next={next_cursor} what="tokens" />
  {/snippet}
</Loaded>

{#if rotating}
  {const { id, principal } = $derived(rotating)}
  <FormDialog
    title="Rotate a token of {principal}"
    action="Rotate token"
    onsubmit={() => rotate(id)}
    onclose={() => (rotating = undefined)}
  >
    <p>You get a new token with the same principal, description and lifetime as <code>{id}</code>.</p>
    <Field
      label="The old token ends"
      hint="Until then both work, so that you can give the new one to its clients"
    >
      <select bind:value={grace}>
        {#each Object.keys(GRACES) as label (label)}<option>{label}</option>{/each}
      </select>
    </Field>
  </FormDialog>
{:else if revoking}
  {const { id, principal } = $derived(revoking)}
  <Confirm
    title="Revoke a token of {principal}"
    name={principal}
    action="Revoke token"
    onconfirm={() => revoke(id)}
    onclose={() => (revoking = undefined)}
  >
    <p>
      The token <code>{id}</code> stops working within a second, also on open connections. So do the sessions and
      tickets that were made with it.
    </p>
  </Confirm>
{/if}
