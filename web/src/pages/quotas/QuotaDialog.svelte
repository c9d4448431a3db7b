<!-- @component Sets the quotas of a subject. It sends only those that the user has changed. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import {
    countsBytes,
    parseLimit,
    QUOTA_NAMES,
    QUOTAS,
    writeLimit,
    type QuotaName,
  } from '../../access/quotas';
  import { api, unwrap, type Schemas } from '../../api/client';
  import Field from '../../components/Field.svelte';
  import FormDialog from '../../components/FormDialog.svelte';
  import { session } from '../../state/session.svelte';

  interface Props {
    existing?: Schemas['Quotas'];
    onchange: () => void;
    onclose: () => void;
  }
  let { existing, onchange, onclose }: Props = $props();

  const HINTS: Record<QuotaName, string> = {
    bytes_in_per_second: 'A second, such as 512 KiB',
    bytes_out_per_second: 'A second, such as 2 MiB',
    requests_per_second: 'A second',
    module_ms_per_second: 'Milliseconds a second; 1000 is one core',
    connections: 'Open at the same time',
  };

  const old = untrack(() => existing);
  let subject = $state(old?.subject ?? '');
  const fields = $state(
    QUOTA_NAMES.map((quota) => ({ quota, text: writeLimit(old?.[quota], countsBytes(quota)) })),
  );

  const limits = $derived(
    fields.map(({ quota, text }) => [quota, parseLimit(text, countsBytes(quota))] as const),
  );
  const invalid = $derived(
    limits.filter(([, limit]) => limit === undefined || limit === 0).map(([quota]) => quota),
  );
  const changes = $derived(limits.filter(([quota, limit]) => limit !== (old?.[quota] ?? null)));

  async function save() {
    const params = { path: { name: subject.trim() } };
    const remove = changes.filter(([, limit]) => !limit).map(([quota]) => quota);
    const body = { ...Object.fromEntries(changes.filter(([, limit]) => limit)), remove };
    await unwrap(api.PATCH('/v1/quotas/{name}', { params, body }));
    session.check();
    onchange();
  }
</script>

<FormDialog
  title={old ? `Change the quotas of ${old.subject}` : 'Set a quota'}
  action="Save quotas"
  disabled={invalid.length > 0 || changes.length === 0}
  onsubmit={save}
  {onclose}
>
  {#if old}
    <p class="mid">An empty field removes its quota.</p>
  {:else}
    <Field label="Subject" hint="A principal, group:NAME, jwt:SUB, cert:NAME, or everyone">
      <input required autocomplete="off" autocapitalize="off" spellcheck="false" bind:value={subject} />
    </Field>
  {/if}
  <div>
    {#each fields as field (field.quota)}
      {const rule = $derived(
        countsBytes(field.quota)
          ? 'Expected 1 B or more, in B, KiB, MiB or GiB'
          : 'Expected a whole number, 1 or more',
      )}
      <Field
        label={QUOTAS[field.quota].label}
        hint={HINTS[field.quota]}
        error={invalid.includes(field.quota) ? rule : undefined}
      >
        <input autocomplete="off" spellcheck="false" placeholder="not set" bind:value={field.text} />
      </Field>
    {/each}
  </div>
</FormDialog>

<style>
  div {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(200px, 1fr));
    gap: 16px;
  }
</style>
