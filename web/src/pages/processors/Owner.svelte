<!-- @component The principal with whose permissions a processor runs. A manager can name another one. -->
<script lang="ts">
  import { api, unwrap } from '../../api/client';
  import Field from '../../components/Field.svelte';
  import FormDialog from '../../components/FormDialog.svelte';
  import { session } from '../../state/session.svelte';

  let { processor, owner, onchange }: { processor: string; owner: string; onchange: () => void } = $props();

  let changing = $state(false);
  let next = $state('');

  async function save() {
    const request = { params: { path: { processor } }, body: { owner: next.trim() } };
    await unwrap(api.PUT('/v1/processors/{processor}/owner', request));
    onchange();
  }
</script>

<span>
  owner <b>{owner}</b>
  {#if session.mayManage}<button class="link" onclick={() => (changing = true)}>Change owner</button>{/if}
</span>

{#if changing}
  <FormDialog
    title="Change the owner of {processor}"
    action="Save owner"
    onsubmit={save}
    onclose={() => (changing = false)}
  >
    <p>
      A processor may do only what its owner may: read its sources and modules, and write its results and dead
      letters.
    </p>
    <Field label="New owner" hint="A principal, or operator">
      <input required autocomplete="off" autocapitalize="off" spellcheck="false" bind:value={next} />
    </Field>
  </FormDialog>
{/if}

<style>
  span {
    overflow-wrap: anywhere;
  }
  button {
    margin-left: 6px;
    padding: 0;
    border: 0;
    background: none;
  }
</style>
