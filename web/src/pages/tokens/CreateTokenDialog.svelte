<!-- @component Creates a token, and its principal if that is new. -->
<script lang="ts">
  import { api, unwrap, type Schemas } from '../../api/client';
  import Field from '../../components/Field.svelte';
  import FormDialog from '../../components/FormDialog.svelte';
  import { router } from '../../state/router.svelte';
  import { session } from '../../state/session.svelte';
  import { DAY_MS, parseGroups } from './tokens';

  let { oncreate, onclose }: { oncreate: (token: Schemas['CreatedToken']) => void; onclose: () => void } =
    $props();

  const LIFETIMES: Record<string, Partial<Schemas['CreateToken']>> = {
    'After 1 day': { lifetime_ms: DAY_MS },
    'After 30 days': { lifetime_ms: 30 * DAY_MS },
    'After 90 days': { lifetime_ms: 90 * DAY_MS },
    'After 1 year': { lifetime_ms: 365 * DAY_MS },
    Never: { never_expires: true },
  };

  let principal = $state((session.mayManage ? router.query('principal') : session.user?.principal) ?? '');
  let description = $state('');
  let lifetime = $state('After 1 year');
  let groups = $state('');

  async function create() {
    const body = {
      principal: principal.trim(),
      description,
      groups: parseGroups(groups),
      ...LIFETIMES[lifetime],
    };
    oncreate(await unwrap(api.POST('/v1/tokens', { body })));
  }
</script>

<FormDialog title="Create a token" action="Create token" onsubmit={create} {onclose}>
  {#if session.mayManage}
    <Field
      label="Principal"
      hint="Lowercase letters, digits, dots, underscores and hyphens. A new name creates the principal."
    >
      <input required autocomplete="off" autocapitalize="off" spellcheck="false" bind:value={principal} />
    </Field>
  {/if}
  <Field label="Description" hint="Where the token is used, so that you can find it later">
    <input autocomplete="off" maxlength="200" bind:value={description} />
  </Field>
  <Field label="Expires">
    <select bind:value={lifetime}>
      {#each Object.keys(LIFETIMES) as label (label)}<option>{label}</option>{/each}
    </select>
  </Field>
  {#if session.mayManage}
    <Field
      label="Groups"
      hint="Optional, with commas between them. They replace the groups of the principal."
    >
      <input autocomplete="off" autocapitalize="off" spellcheck="false" bind:value={groups} />
    </Field>
  {/if}
</FormDialog>
