<!-- @component Open transactions, oldest first. The oldest is marked if readers wait for it. -->
<script lang="ts">
  import { api, unwrap, type Schemas } from '../../api/client';
  import { ifFound, listTransactions } from '../../api/reads';
  import { readTopic } from '../../api/topics';
  import Confirm from '../../components/Confirm.svelte';
  import Loaded from '../../components/Loaded.svelte';
  import PageButtons from '../../components/PageButtons.svelte';
  import PageTitle from '../../components/PageTitle.svelte';
  import Scroller from '../../components/Scroller.svelte';
  import State from '../../components/State.svelte';
  import Status from '../../components/Status.svelte';
  import { formatDuration, plural } from '../../format';
  import { href } from '../../links';
  import { sum } from '../../collections';
  import { now } from '../../state/clock';
  import { Resource } from '../../state/resource.svelte';
  import { ownerOf } from './owner';

  type Transaction = Schemas['OpenTransaction'];

  const PAGE_SIZE = 50;
  /**
   * The minimum age of a listed transaction. Processors commit several times a second, and such transactions
   * end before a user can read their row.
   */
  const AGE_MS_MIN = 2000;

  let page = $state(0);
  let aborting = $state.raw<Transaction>();

  const resource = new Resource(async () => {
    const transactions = (await listTransactions()).filter(
      ({ started_at }) => Math.abs(Date.now() - started_at) >= AGE_MS_MIN,
    );
    return { transactions, blocked: transactions[0] ? await countBlocked(transactions[0]) : 0 };
  }, 2000);
  const oldest = $derived(resource.value?.transactions[0]);
  const blocked = $derived(resource.value?.blocked ?? 0);

  function topicsOf({ partitions }: Transaction): string[] {
    return [...new Set(partitions.map(({ topic }) => topic))];
  }

  /**
   * The topics to show for a transaction. A processor's internal topics appear only if the transaction has
   * written to no other topic.
   */
  function shownTopicsOf(transaction: Transaction): string[] {
    const all = topicsOf(transaction);
    const visible = all.filter((topic) => !topic.startsWith('__'));
    return visible.length > 0 ? visible : all;
  }

  /** Counts the offsets in a transaction's partitions that `read_committed` consumers cannot read yet. */
  async function countBlocked(transaction: Transaction): Promise<number> {
    const topics = await Promise.all(topicsOf(transaction).map((name) => ifFound(readTopic(name))));
    return sum(transaction.partitions, ({ topic, partition }) => {
      const log = topics
        .find((found) => found?.name === topic)
        ?.partitions.find((log) => log.partition === partition);
      return log ? log.high_watermark - log.last_stable_offset : 0;
    });
  }

  async function abort(transaction: string) {
    await unwrap(api.POST('/v1/transactions/{transaction}/abort', { params: { path: { transaction } } }));
    resource.refresh();
  }
</script>

<PageTitle
  title={oldest && blocked
    ? `${ownerOf(oldest.transactional_id).name} blocks readers of ${shownTopicsOf(oldest).join(', ')}`
    : 'Transactions'}
>
  <p>
    {blocked
      ? `Readers cannot read ${plural(blocked, 'record')} until this transaction commits or aborts.`
      : 'Readers of committed records wait at the first record of an open transaction.'}
  </p>
</PageTitle>

<Loaded {resource} what="the transactions">
  {#snippet children({ transactions })}
    {#if transactions.length === 0}
      <State
        kind="empty"
        title="No transaction blocks readers"
        text="A transaction appears here when it is open for more than {formatDuration(AGE_MS_MIN)}."
      />
    {:else}
      <section>
        <Scroller label="Transactions">
          <table class="wraps">
            <thead>
              <tr>
                <th>Owner</th><th>State</th><th class="opt">Topics</th><th class="opt">
                  Offsets of groups
                </th><th class="num opt">Producer, epoch</th><th class="num">Age</th><th class="num opt">
                  Timeout
                </th><th><span class="hide">Actions</span></th>
              </tr>
            </thead>
            <tbody>
              {#each transactions.slice(page * PAGE_SIZE, (page + 1) * PAGE_SIZE) as row (row.transaction)}
                {const { name, internal } = $derived(ownerOf(row.transactional_id))}
                <tr>
                  <td title={row.transactional_id}>
                    {#if internal}<a href={internal.href}><b>{name}</b></a>
                      <span class="tag">{internal.kind}</span>{:else}<b>{name}</b>{/if}
                  </td>
                  <td>
                    {#if row === oldest && blocked}<Status
                        kind="waiting"
                        text="blocks readers"
                      />{:else}<Status kind="running" text={row.state} />{/if}
                  </td>
                  <td class="opt">{@render links('topics', shownTopicsOf(row))}</td>
                  <td class="opt">
                    {@render links(
                      'groups',
                      row.groups.filter((group) => !group.startsWith('__processor.')),
                    )}
                  </td>
                  <td class="num opt mid">{row.producer_id}, {row.producer_epoch}</td>
                  <td class="num">{formatDuration(Math.max(0, now() - row.started_at))}</td>
                  <td class="num opt mid">{formatDuration(row.timeout_ms)}</td>
                  <td class="num">
                    <button
                      class="btn small"
                      disabled={row.state !== 'ongoing'}
                      onclick={() => (aborting = row)}
                    >
                      Abort
                    </button>
                  </td>
                </tr>
              {/each}
            </tbody>
          </table>
        </Scroller>
        <PageButtons bind:page size={PAGE_SIZE} total={transactions.length} what="transactions" />
      </section>
    {/if}
  {/snippet}
</Loaded>

{#if aborting}
  {const { transaction, transactional_id, partitions, partition_count } = $derived(aborting)}
  {const { name } = $derived(ownerOf(transactional_id))}
  <Confirm
    title="Abort the transaction of {name}"
    {name}
    action="Abort transaction"
    onconfirm={() => abort(transaction)}
    onclose={() => (aborting = undefined)}
  >
    <p>
      Its records in {plural(partition_count ?? partitions.length, 'partition')} will be lost, and its offsets will
      not be committed. Readers then continue.
    </p>
  </Confirm>
{/if}

{#snippet links(section: string, names: string[])}
  <span class="actions">
    {#each names as name (name)}<a class="link" href={href(section, name)}>{name}</a>{:else}<span class="dim">
        none
      </span>{/each}
  </span>
{/snippet}
