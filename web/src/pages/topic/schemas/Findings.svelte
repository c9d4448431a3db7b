<!-- @component What the dry run of a schema has found: conflicts, records that do not fit, and columns that would break. -->
<script lang="ts">
  import type { Schemas } from '../../../api/client';
  import Status from '../../../components/Status.svelte';
  import Warnings from '../../../components/Warnings.svelte';
  import { formatCount, plural } from '../../../format';
  import { recordHref } from '../../../links';
  import type { Subject } from './subject';

  let { run, subject, topic }: { run: Schemas['SchemaDryRun']; subject: Subject; topic: string } = $props();

  const FAILURES_SHOWN = 20;
  const NOUNS = { declaration: 'Stream or table', query: 'Query', table: 'Iceberg table' };

  const { compatible, messages, read, failed, breaks } = $derived(run);
</script>

<Warnings causes={run.warnings ?? []} />
<div>
  <h3>
    {#if !compatible}<Status kind="failed" text="The level {subject.level} does not allow it" />
    {:else if subject.latest}<Status kind="running" text="The level {subject.level} allows it" />
    {:else}<Status kind="running" text="The schema is valid" />{/if}
  </h3>
  <ul>
    {#each messages as message, index (index)}<li>{message}</li>{/each}
  </ul>
</div>
<div>
  <h3>
    {#if failed.length > 0}<Status
        kind="waiting"
        text="It cannot encode {formatCount(failed.length)} of {plural(read, 'record')}"
      />
    {:else if read > 0}<Status
        kind="running"
        text="It can encode {read > 1 ? 'all' : 'the'} {plural(read, 'record')}"
      />
    {:else}<Status kind="idle" text="The topic has no records to try" />{/if}
  </h3>
  <ul>
    {#each failed.slice(0, FAILURES_SHOWN) as { partition, offset, reason }, index (index)}
      <li>
        <a class="link" href={recordHref(topic, partition, offset)} target="_blank">
          Partition {partition}, offset {formatCount(offset)}
        </a>:
        {reason}
      </li>
    {/each}
    {#if failed.length > FAILURES_SHOWN}<li>and {formatCount(failed.length - FAILURES_SHOWN)} more</li>{/if}
    {#if run.truncated}<li class="wait">The dry run ended at a limit, so further records may fail.</li>{/if}
  </ul>
</div>
<div>
  <h3>
    {#if breaks.length > 0}<Status kind="waiting" text="It would break {plural(breaks.length, 'column')}" />
    {:else}<Status kind="running" text="It breaks no query or table that you may see" />{/if}
  </h3>
  <ul>
    {#each breaks as { kind, name, column, detail }, index (index)}
      <li>{NOUNS[kind]} <b>{name}</b>, column <code>{column}</code>: {detail}</li>
    {/each}
  </ul>
</div>

<style>
  li {
    margin: 6px 0 0 15px;
    overflow-wrap: anywhere;
  }
  li:not(.wait) {
    color: var(--ink-2);
  }
</style>
