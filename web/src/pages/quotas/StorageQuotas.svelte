<!-- @component The most bytes of the topics with a prefix, and how much of that they use. -->
<script lang="ts">
  import { parseLimit, writeLimit } from '../../access/quotas';
  import { api, unwrap, type Schemas } from '../../api/client';
  import { summarizeTopics } from '../../api/topics';
  import Field from '../../components/Field.svelte';
  import FormDialog from '../../components/FormDialog.svelte';
  import Loaded from '../../components/Loaded.svelte';
  import PageButtons from '../../components/PageButtons.svelte';
  import Scroller from '../../components/Scroller.svelte';
  import State from '../../components/State.svelte';
  import { formatBytes } from '../../format';
  import { Resource } from '../../state/resource.svelte';
  import { router } from '../../state/router.svelte';
  import { session } from '../../state/session.svelte';

  const PAGE_SIZE = 50;

  const resource = new Resource(async () => {
    const first = page * PAGE_SIZE;
    const { quotas } = await unwrap(api.GET('/v1/storage-quotas'));
    const shown = quotas.slice(first, first + PAGE_SIZE);
    const usage = await Promise.all(shown.map(async (it) => [it.prefix, await usedBy(it.prefix)] as const));
    return { quotas, usage: new Map(usage) };
  }, 10_000);
  let page = $state(0);
  let editing = $state(false);
  let prefix = $state('');
  let text = $state('');

  const limit = $derived(parseLimit(text, true));

  /**
   * The local bytes of the topics with a prefix. `undefined` unless the user may describe them all, because
   * the summary omits the others and its total could be too low.
   */
  async function usedBy(start: string): Promise<number | undefined> {
    if (!session.mayAll('describe', 'topic', start)) return undefined;
    return (await summarizeTopics({ prefix: start, limit: 0 })).totals.local_bytes;
  }

  function edit(quota: Schemas['StorageQuota']) {
    [editing, prefix, text] = [true, quota.prefix, writeLimit(quota.max_bytes, true)];
  }

  async function save() {
    await unwrap(
      api.PATCH('/v1/storage-quotas', { body: { quotas: [{ prefix, max_bytes: limit ?? null }] } }),
    );
    resource.refresh();
  }

  function close() {
    [editing, prefix, text] = [false, '', ''];
    router.setQuery({ new: undefined }, { replace: true });
  }
</script>

<section>
  <div class="head">
    <h2>Storage</h2>
    <span class="dim">
      For all topics with a prefix together. Above it, the broker rejects their new records.
    </span>
  </div>
  <Loaded {resource} what="the storage quotas">
    {#snippet children({ quotas, usage })}
      {#if quotas.length === 0}
        <State
          kind="empty"
          title="No topics have a storage quota"
          text="A quota of a prefix keeps one team from filling the disks."
        />
      {:else}
        <Scroller label="Quotas of storage">
          <table>
            <thead>
              <tr>
                <th>Topics that begin with</th><th class="opt">Share of the limit</th><th class="num">
                  Used
                </th><th class="num">Limit</th>
                <th><span class="hide">Actions</span></th>
              </tr>
            </thead>
            <tbody>
              {#each quotas.slice(page * PAGE_SIZE, (page + 1) * PAGE_SIZE) as quota (quota.prefix)}
                {const used = $derived(usage.get(quota.prefix))}
                {const max = $derived(quota.max_bytes ?? 0)}
                {const full = $derived(used !== undefined && used >= max)}
                <tr>
                  <td class="prose">
                    {#if quota.prefix}<code class="name-mark">{quota.prefix}</code>{:else}<span class="mid">
                        all topics
                      </span>{/if}
                  </td>
                  <td class="share opt">
                    {#if used !== undefined}
                      <div
                        class={{ full }}
                        role="img"
                        aria-label="{full ? 100 : Math.floor((100 * used) / max)} %"
                      >
                        <i style:width="{full ? 100 : (100 * used) / max}%"></i>
                      </div>
                    {/if}
                  </td>
                  <td class={['num', { wait: full }]}>
                    {#if full}<b>full:</b>{/if}
                    {used === undefined ? 'unknown' : formatBytes(used)}
                  </td>
                  <td class="num">{formatBytes(max)}</td>
                  <td class="buttons">
                    {#if session.mayManage}
                      <button
                        class="btn small"
                        aria-label="Change the storage of {quota.prefix || 'all topics'}"
                        onclick={() => edit(quota)}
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
        <PageButtons bind:page size={PAGE_SIZE} total={quotas.length} what="storage quotas" />
      {/if}
    {/snippet}
  </Loaded>
</section>

{#if editing || (router.query('new') === 'storage' && session.mayManage)}
  <FormDialog
    title={editing ? `Change the storage of ${prefix || 'all topics'}` : 'Limit storage'}
    action={editing && limit === null ? 'Remove limit' : 'Save limit'}
    disabled={limit === undefined}
    onsubmit={save}
    onclose={close}
  >
    {#if !editing}
      <Field label="Prefix" hint="An empty prefix matches all topics">
        <input autocomplete="off" autocapitalize="off" spellcheck="false" bind:value={prefix} />
      </Field>
    {/if}
    <Field
      label="Maximum size"
      hint={editing ? 'An empty field removes the limit' : 'Such as 50 GiB'}
      error={limit === undefined ? 'Expected a size in B, KiB, MiB, GiB or TiB' : undefined}
    >
      <input required={!editing} autocomplete="off" spellcheck="false" bind:value={text} />
    </Field>
  </FormDialog>
{/if}

<style>
  .share {
    width: 44%;
  }
  .share div {
    height: 14px;
    border: 1px solid var(--bank);
    border-right: 2px solid var(--ink-2);
    border-left: 0;
  }
  i {
    display: block;
    height: 100%;
    background: var(--water-2);
  }
  .full i {
    background: var(--wait-mark);
  }
</style>
