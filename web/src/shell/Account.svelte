<!-- @component Who is logged in. It opens their grants and quotas, and logs out. -->
<script lang="ts">
  import OwnGrants from '../access/OwnGrants.svelte';
  import OwnQuotas from '../access/OwnQuotas.svelte';
  import { api, unwrap, type Schemas } from '../api/client';
  import CodeSheet from '../components/CodeSheet.svelte';
  import Dialog from '../components/Dialog.svelte';
  import Icon from '../components/Icon.svelte';
  import Problem from '../components/Problem.svelte';
  import Time from '../components/Time.svelte';
  import { formatDateTime } from '../format';
  import { Action } from '../state/resource.svelte';
  import { session } from '../state/session.svelte';

  let { user }: { user: Schemas['Whoami'] } = $props();

  const logout = new Action();
  const creation = new Action();
  let open = $state(false);
  let token = $state<string>();

  async function createToken() {
    ({ token } = await unwrap(api.POST('/v1/tokens', { body: { principal: user.principal } })));
  }

  function close() {
    open = false;
    token = undefined;
  }
</script>

<button
  class="who"
  aria-label="Logged in as {user.principal}"
  aria-haspopup="dialog"
  onclick={() => (open = true)}
>
  <Icon name="principal" /><b class="clip opt">{user.principal}</b>
</button>

{#if open}
  <Dialog title="You are logged in as {user.principal}" onclose={close}>
    <div class="facts">
      {#if user.groups.length > 0}<span>groups <b>{user.groups.join(', ')}</b></span>{/if}
      {#if user.expires_at}<span>the session ends at <b><Time ms={user.expires_at} /></b></span>{/if}
      {#if user.owner_groups_expire_at}
        <span>
          your groups count for the work that you own until <b>
            {formatDateTime(user.owner_groups_expire_at)}
          </b>
        </span>
      {/if}
      {#if !user.credential_id}<span>the browser sends your credential with each request</span>{/if}
    </div>
    <OwnGrants />
    <OwnQuotas />
    {#if token}
      <CodeSheet
        title="This token ends with your session"
        text={`export LEVADA_URL=${location.origin}\nexport LEVADA_TOKEN=${token}`}
      />
    {/if}
    <Problem error={logout.error ?? creation.error} />
    <div class="actions">
      <button class="btn" onclick={close}>Close</button>
      {#if user.principal.startsWith('jwt:') && !token}
        <button class="btn" onclick={() => creation.run(createToken)}>
          Create a token for the command line
        </button>
      {/if}
      {#if user.credential_id}
        <button class="btn" onclick={() => logout.run(() => session.logOut())}>Log out</button>
      {/if}
    </div>
  </Dialog>
{/if}

<style>
  .who {
    display: flex;
    align-items: center;
    justify-content: center;
    gap: 8px;
    min-width: var(--control);
    max-width: 200px;
    height: var(--control);
    padding: 0 8px;
    border: 0;
    border-radius: 5px;
    background: none;
    color: var(--ink-2);
  }
  .who:hover {
    background: var(--sunk);
    color: var(--ink);
  }
  .facts {
    margin-top: -12px;
    overflow-wrap: anywhere;
  }
</style>
