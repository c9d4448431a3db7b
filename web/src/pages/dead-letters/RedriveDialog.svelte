<!-- @component Sends dead letters back at a rate. The broker works for a second in each request, so closing stops the run. -->
<script lang="ts">
  import { api, unwrap, type Schemas } from '../../api/client';
  import Dialog from '../../components/Dialog.svelte';
  import Field from '../../components/Field.svelte';
  import Problem from '../../components/Problem.svelte';
  import Warnings from '../../components/Warnings.svelte';
  import { formatCount, plural } from '../../format';
  import { sum } from '../../collections';
  import { positionOf } from '../../records/payload';
  import { Action, Resource } from '../../state/resource.svelte';

  let { topic, onclose }: { topic: string; onclose: () => void } = $props();

  const NOTES_MAX = 5;

  let rate = $state(50);
  let maxRedrives = $state<number | null>(3);
  let target = $state('');
  let includeOld = $state(false);
  let progress = $state<{ sent: number; unsent: number; left: number; notes: string[] }>();
  let closed = false;

  const options = $derived({
    max_redrives: maxRedrives ?? undefined,
    to: target || undefined,
    from: includeOld ? 'earliest' : undefined,
  });
  const preview = new Resource((signal) => rehearse(options, signal));
  // The user starts only what the preview has shown.
  const plan = $derived(!preview.error && preview.value?.options === options ? preview.value : undefined);
  const run = new Action();

  $effect(() => () => (closed = true));

  function request(body: Schemas['Redrive']) {
    return unwrap(api.POST('/v1/topics/{topic}/redrive', { params: { path: { topic } }, body }));
  }

  /**
   * Dry-runs the redrive over all dead letters, since even the last one can be the first that a reader gets
   * twice. The warnings say what needs the user's consent.
   */
  async function rehearse(options: Schemas['Redrive'], signal: AbortSignal) {
    const dryRun = { ...options, force: true, dry_run: true };
    const reports: Schemas['RedriveReport'][] = [];
    let remaining: Schemas['RedriveRange'][] = [];
    do {
      const report: Schemas['RedriveReport'] = await request({ ...dryRun, remaining });
      reports.push(report);
      remaining = report.remaining;
    } while (remaining.length > 0 && !signal.aborted);
    return {
      options,
      results: reports.flatMap(({ results }) => results),
      warnings: [...new Set(reports.flatMap(({ warnings }) => warnings))],
    };
  }

  async function redrive() {
    progress = { sent: 0, unsent: 0, left: 1, notes: [] };
    const force = Boolean(plan?.warnings.length);
    const body: Schemas['Redrive'] = { ...plan?.options, force, rate, wait_ms: 1000 };
    while (!closed && progress.left > 0) {
      const { results, lost, remaining } = await request(body);
      const unsent = results.filter(({ outcome }) => outcome === 'skipped' || outcome === 'refused');
      progress.sent += results.length - unsent.length;
      progress.unsent += unsent.length;
      progress.left = sum(remaining, ({ from, to }) => to - from);
      progress.notes = [
        ...progress.notes,
        ...lost.map(
          ({ partition, from, to }) =>
            `Offsets ${from} to ${to - 1} of partition ${partition} are deleted or damaged.`,
        ),
        ...unsent.map((result) => `${positionOf(result)} was ${result.outcome}: ${result.reason ?? ''}`),
      ].slice(-NOTES_MAX);
      body.remaining = remaining;
    }
  }

  function targetOf({ to, queue, inlet }: Schemas['RedriveResult']): string {
    if (queue) return `the queue ${queue} alone`;
    return `${to ?? ''}${inlet ? ` through the inlet ${inlet}` : ''}`;
  }

  function describe(results: Schemas['RedriveResult'][]): string {
    const sent = results.filter(({ outcome }) => outcome === 'would-be-sent');
    const targets = [...new Set(sent.map(targetOf))].join(', ');
    const count = results.filter(({ outcome }) => outcome === 'skipped').length;
    const skipped = count > 0 ? ` ${formatCount(count)} will be skipped.` : '';
    if (sent.length === 0) return `There is nothing to send.${skipped}`;
    return `${plural(sent.length, 'record')} will go to ${targets}.${skipped}`;
  }

  function start(event: SubmitEvent) {
    event.preventDefault();
    void run.run(redrive);
  }
</script>

<Dialog title="Redrive {topic}" {onclose}>
  <form class="stack" onsubmit={start}>
    {#if progress}
      {const done = $derived(progress.sent + progress.unsent)}
      <progress aria-label="Redrive" value={done} max={done + progress.left}></progress>
      <p class="num" role="status">
        {plural(progress.sent, 'record')} sent, {formatCount(progress.unsent)} not sent. {progress.left === 0
          ? 'The redrive has ended.'
          : ''}
      </p>
      {#each progress.notes as note, index (index)}<p class="wait">{note}</p>{/each}
      <Problem error={run.error} />
    {:else}
      <Field label="Records per second"><input type="number" min="1" required bind:value={rate} /></Field>
      <Field label="Maximum redrives per record" hint="A record that was sent back this often is skipped.">
        <input type="number" min="1" bind:value={maxRedrives} />
      </Field>
      <Field label="Target topic">
        <input placeholder="The queue or topic that each record comes from" bind:value={target} />
      </Field>
      {#if includeOld || preview.error?.at('/from')}
        <label class="check">
          <input type="checkbox" bind:checked={includeOld} /> Also send old dead letters, which may have been sent
          before
        </label>
      {/if}
      {#if preview.error}
        <Problem error={preview.error} />
      {:else if preview.value}
        {const { results, warnings } = $derived(preview.value)}
        <p role="status">{describe(results)}</p>
        {#each results.filter(({ outcome }) => outcome === 'refused') as result (positionOf(result))}
          <p class="wait">The redrive will stop at {positionOf(result)}: {result.reason}</p>
        {/each}
        <Warnings causes={warnings} />
      {/if}
    {/if}
    <div class="actions">
      {#if !progress}<button class="btn go" disabled={!plan}>
          {preview.value?.warnings.length ? 'Start redrive anyway' : 'Start redrive'}
        </button>{/if}
      <button class="btn" type="button" onclick={onclose}>{run.busy ? 'Stop' : 'Close'}</button>
    </div>
  </form>
</Dialog>
