<!-- @component The principals with their groups. It changes, disables and deletes them. -->
<script lang="ts">
  import { readPrincipals } from '../../api/access';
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
  import { href } from '../../links';
  import { Resource } from '../../state/resource.svelte';
  import { router } from '../../state/router.svelte';
  import { session } from '../../state/session.svelte';
  import { parseGroups } from './tokens';

  /** The newest token, which may have a new principal. */
  let { created }: { created?: Schemas['CreatedToken'] } = $props();

  const prefix = $derived(router.query('principal'));
  const cursor = $derived(router.query('cursor'));
  const resource = new Resource(() => {
    void created;
    return readPrincipals(prefix, cursor);
  }, 10_000);
  let editing = $state.raw<Schemas['Principal']>();
  let deleting = $state<string>();
  let groups = $state('');
  let disabled = $state(false);

  function edit(principal: Schemas['Principal']) {
    [editing, groups, disabled] = [principal, principal.groups.join(', '), principal.disabled];
  }

  async function save(old: Schemas['Principal']) {
    // The name of a group can have a comma, so unchanged text is not read again.
    const body = { groups: groups === old.groups.join(', ') ? undefined : parseGroups(groups), disabled };
    await unwrap(api.PATCH('/v1/principals/{name}', { params: { path: { name: old.name } }, body }));
    resource.refresh();
  }

  async function deletePrincipal(name: string) {
    await unwrap(api.DELETE('/v1/principals/{name}', { params: { path: { name } } }));
    resource.refresh();
    // Without principals, a broker on loopback needs no login.
    session.check();
  }
</script>

<div class="filters"><QueryFilter parameter="principal" label="Filter by the start of the name" /></div>
<Loaded {resource} what="the principals">
  {#snippet children({ principals, next_cursor })}
    {#if principals.length === 0}
      <State
        kind="empty"
        title={prefix
          ? `No principal begins with "${prefix}"`
          : cursor
            ? 'No more principals'
            : 'No principals yet'}
        text="The first token, grant or quota of a name creates its principal."
      />
    {:else}
      <Scroller label="Principals">
        <table>
          <thead>
            <tr>
              <th>Principal</th><th class="opt">Groups</th><th>State</th><th>
                <span class="hide">Actions</span>
              </th>
            </tr>
          </thead>
          <tbody>
            {#each principals as principal (principal.name)}
              {const { name } = $derived(principal)}
              <tr>
                <td class="prose"><a href={href('grants', undefined, { to: name })}><b>{name}</b></a></td>
                <td class="prose opt">
                  <span class="actions">
                    {#each principal.groups as group (group)}
                      <a class="link" href={href('grants', undefined, { to: `group:${group}` })}>{group}</a>
                    {:else}<span class="dim">none</span>{/each}
                  </span>
                </td>
                <td>
                  <Status
                    kind={principal.disabled ? 'idle' : 'running'}
                    text={principal.disabled ? 'disabled' : 'enabled'}
                  />
                  {#if principal.passwords}
                    <div class="dim">Password for {principal.passwords.join(' and ')}</div>
                  {/if}
                </td>
                <td class="buttons">
                  {#if session.mayManage}
                    <button class="btn small" aria-label="Change {name}" onclick={() => edit(principal)}>
                      Change
                    </button>
                    <button class="btn small" aria-label="Delete {name}" onclick={() => (deleting = name)}>
                      Delete
                    </button>
                  {/if}
                </td>
              </tr>
            {/each}
          </tbody>
        </table>
      </Scroller>
    {/if}
    <CursorButtons next={next_cursor} what="principals" />
  {/snippet}
</Loaded>

{#if editing}
  {const old = $derived(editing)}
  <FormDialog
    title="Change {old.name}"
    action="Save principal"
    onsubmit={() => save(old)}
    onclose={() => (editing = undefined)}
  >
    <Field
      label="Groups"
      hint="With commas between them. A principal has the grants and quotas of its groups."
    >
      <input autocomplete="off" autocapitalize="off" spellcheck="false" bind:value={groups} />
    </Field>
    <label class="check">
      <input type="checkbox" bind:checked={disabled} /> Disabled: it cannot log in, and its processors stop
    </label>
  </FormDialog>
{:else if deleting}
  {const name = $derived(deleting)}
  <Confirm
    title="Delete {name}"
    {name}
    action="Delete principal"
    onconfirm={() => deletePrincipal(name)}
    onclose={() => (deleting = undefined)}
  >
    <p>
      Its tokens, grants and quotas will be lost, and its processors stop. To keep all that, disable it
      instead.
    </p>
  </Confirm>
{/if}
