<!-- @component Makes the calls of a worker by hand, for one record at a time, and shows them as lines of curl. -->
<script lang="ts">
  import { tick } from 'svelte';
  import { api, unwrap, type Schemas } from '../../api/client';
  import type { Queue } from '../../api/lists';
  import CodeSheet from '../../components/CodeSheet.svelte';
  import Field from '../../components/Field.svelte';
  import Problem from '../../components/Problem.svelte';
  import RecordView from '../../components/RecordView.svelte';
  import { formatDuration } from '../../format';
  import type { StoredRecord } from '../../records/payload';
  import { now } from '../../state/clock';
  import { Action } from '../../state/resource.svelte';
  import { session } from '../../state/session.svelte';
  import { curlOf, DELIVERY_LIMIT, LOCK_DURATION } from './queue';

  let { queue, onchange }: { queue: Queue; onchange: () => void } = $props();

  const DELAYS_MS = [0, 10_000, 60_000, 3_600_000];
  const OUTCOMES = {
    accept: 'The record is accepted, and does not return.',
    release: 'The record is released.',
    extend: 'The lock has begun again.',
    reject: 'The record is rejected, and is dead.',
  };

  const request = new Action();
  let record = $state.raw<
    StoredRecord & Pick<Schemas['QueueRecord'], 'topic' | 'receipt' | 'delivery_count'>
  >();
  let lockEndsAt = $state(0);
  let outcome = $state('');
  let delayMs = $state<number>();
  let reason = $state('');
  let receiveButton = $state<HTMLElement>();

  const params = $derived({ path: { queue: queue.name } });
  const lockMs = $derived(Number(queue.config[LOCK_DURATION]));
  const commands = $derived.by(() => {
    const receipts = [record?.receipt ?? 'RECEIPT'];
    const calls = [
      ['Receive a record, or wait for one', 'receive', { wait_ms: 20_000 }],
      ['The work is done', 'acknowledge', { accept: receipts }],
      ['Retry later', 'acknowledge', { release: receipts, delay_ms: delayMs }],
      ['The work needs more time', 'acknowledge', { extend: receipts }],
      ['No retry can help', 'acknowledge', { reject: receipts, reason: reason || undefined }],
    ] as const;
    return calls
      .map(([title, call, body]) => `# ${title}\n${curlOf(queue.name, call, body, session.curlLogin)}`)
      .join('\n\n');
  });

  async function receive() {
    const body = { format: 'text', wait_ms: 1000 } as const;
    [record] = (await unwrap(api.POST('/v1/queues/{queue}/receive', { params, body }))).records;
    lockEndsAt = Date.now() + lockMs;
    return record ? `You have received offset ${record.offset}.` : 'No record is ready.';
  }

  async function acknowledge(action: keyof typeof OUTCOMES) {
    const body = {
      [action]: [record?.receipt],
      ...(action === 'release' && { delay_ms: delayMs }),
      ...(action === 'reject' && { reason: reason || undefined }),
    };
    await unwrap(api.POST('/v1/queues/{queue}/acknowledge', { params, body }));
    if (action === 'extend') lockEndsAt = Date.now() + lockMs;
    else forget();
    return OUTCOMES[action];
  }

  /** Forgets the record. Its buttons disappear, so the focus moves to the receive button, which stays. */
  function forget() {
    record = undefined;
    void tick().then(() => receiveButton?.focus());
  }

  async function call(action: 'receive' | keyof typeof OUTCOMES) {
    outcome = '';
    await request.run(async () => (outcome = await (action === 'receive' ? receive() : acknowledge(action))));
    if (request.error?.problem?.code === 'lock-lost') forget();
    onchange();
  }
</script>

<div class="two">
  <div class="stack">
    <div class="actions">
      <button
        class={['btn', { go: !record }]}
        disabled={Boolean(record)}
        bind:this={receiveButton}
        onclick={() => call('receive')}
      >
        Receive a record
      </button>
      <span class="mid" role="status">{outcome}</span>
    </div>
    <Problem error={request.error} />
    {#if record}
      {const leftMs = $derived(Math.floor((lockEndsAt - now()) / 1000) * 1000)}
      <div
        class="actions"
        role="group"
        aria-label="Delivery"
        tabindex="-1"
        {@attach (group) => group.focus()}
      >
        <button class="btn go" onclick={() => call('accept')}>Accept</button>
        <button class="btn" onclick={() => call('extend')}>Extend the lock</button>
        <p class={['num', leftMs > 0 ? 'mid' : 'wait']}>
          Delivery {record.delivery_count} of {queue.config[DELIVERY_LIMIT]}.
          {leftMs > 0 ? `The lock ends in ${formatDuration(leftMs)}.` : 'The lock has ended.'}
        </p>
      </div>
      <div class="choices">
        <Field label="Deliver it again after">
          <select bind:value={delayMs}>
            <option value={undefined}>the backoff of the queue</option>
            {#each DELAYS_MS as ms (ms)}<option value={ms}>{formatDuration(ms)}</option>{/each}
          </select>
        </Field>
        <button class="btn" onclick={() => call('release')}>Release</button>
        <Field label="Reason for its dead letter"><input autocomplete="off" bind:value={reason} /></Field>
        <button class="btn danger" onclick={() => call('reject')}>Reject</button>
      </div>
      <RecordView {record} topic={record.topic} />
    {:else}
      <p class="mid">
        This is a real delivery: the record is locked for {formatDuration(lockMs)}, and no other worker gets
        it meanwhile. Then you accept, release or reject it.
      </p>
    {/if}
  </div>
  <div><CodeSheet title="The same with curl" text={commands} /></div>
</div>

<style>
  .choices {
    display: grid;
    grid-template-columns: minmax(0, 320px) max-content;
    gap: 12px 8px;
    align-items: end;
  }
  .choices button {
    justify-content: center;
  }
  [role='group'] {
    outline: none;
  }
</style>
