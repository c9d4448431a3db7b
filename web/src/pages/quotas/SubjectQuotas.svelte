<!-- @component The quotas of principals, groups and everyone. -->
<script lang="ts">
  import { formatLimit, QUOTA_NAMES, QUOTAS } from '../../access/quotas';
  import { readQuotas } from '../../api/access';
  import type { Schemas } from '../../api/client';
  import CursorButtons from '../../components/CursorButtons.svelte';
  import Loaded from '../../components/Loaded.svelte';
  import Scroller from '../../components/Scroller.svelte';
  import State from '../../components/State.svelte';
  import { Resource } from '../../state/resource.svelte';
  import { router } from '../../state/router.svelte';
  import { session } from '../../state/session.svelte';
  import QuotaDialog from './QuotaDialog.svelte';

  const cursor = $derived(router.query('cursor'));
  const resource = new Resource(() => readQuotas(cursor), 10_000);
  let editing = $state.raw<Schemas['Quotas']>();

  function close() {
    editing = undefined;
    router.setQuery({ new: undefined }, { replace: true });
  }
</script>

<section>
  <div class="head">
    <h2>Clients</h2>
    <span class="dim">
      For each principal and node. Its own quota counts, else the highest of its groups, else that of
      everyone.
    </span>
  </div>
  <Loaded {resource} what="the quotas">
    {#snippet children({ quotas, next_cursor })}
      {#if quotas.length === 0}
        <State
          kind="empty"
          title={cursor ? 'No more quotas' : 'No client has a quota'}
          text="A quota of everyone keeps one client from taking a whole node."
        />
      {:else}
        <Scroller label="Quotas of clients">
          <table>
            <thead>
              <tr>
                <th>Subject</th>
                {#each QUOTA_NAMES as quota (quota)}<th class="num opt">{QUOTAS[quota].label}</th>{/each}
                <th><span class="hide">Actions</span></th>
              </tr>
            </thead>
            <tbody>
              {#each quotas as row (row.subject)}
                <tr>
                  <td class="prose">
                    <b>{row.subject}</b>
                    {#each QUOTA_NAMES as quota (quota)}
                      {const limit = $derived(row[quota])}
                      {#if limit}<div class="narrow mid">
                          {QUOTAS[quota].label}: {formatLimit(quota, limit)}
                        </div>{/if}
                    {/each}
                  </td>
                  {#each QUOTA_NAMES as quota (quota)}
                    {const limit = $derived(row[quota])}
                    <td class={['num opt', { dim: !limit }]}>{limit ? formatLimit(quota, limit) : '–'}</td>
                  {/each}
                  <td class="buttons">
                    {#if session.mayManage}
                      <button
                        class="btn small"
                        aria-label="Change the quotas of {row.subject}"
                        onclick={() => (editing = row)}
                      >
                        Change
                      </button>
                    {/if}
                  </td>
                </tr>
              {/each}
            </tbody>
          </table>
        </Scroller>
      {/if}
      <CursorButtons next={next_cursor} what="quotas" />
    {/snippet}
  </Loaded>
</section>

{#if editing || (router.query('new') === '1' && session.mayManage)}
  <QuotaDialog existing={editing} onchange={() => resource.refresh()} onclose={close} />
{/if}
