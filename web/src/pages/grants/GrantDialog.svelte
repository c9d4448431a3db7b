<!-- @component Adds the grants of a preset, or single operations. A sentence says what they will allow. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import {
    grantsOf,
    OPERATIONS,
    RESOURCE_NOUNS,
    type Operation,
    type ResourceKind,
    type Rule,
  } from '../../access/grants';
  import GrantSentence from '../../access/GrantSentence.svelte';
  import { api, unwrap } from '../../api/client';
  import Field from '../../components/Field.svelte';
  import FormDialog from '../../components/FormDialog.svelte';
  import { session } from '../../state/session.svelte';
  import Operations from './Operations.svelte';
  import { companionsOf, PRESETS, type Preset } from './presets';

  let {
    subject = '',
    onchange,
    onclose,
  }: { subject?: string; onchange: () => void; onclose: () => void } = $props();

  const WORK: Record<Preset, string> = {
    produce: 'Produce',
    consume: 'Consume',
    develop: 'Develop',
    monitor: 'Monitor the cluster',
    admin: 'Administer everything',
  };

  let to = $state(untrack(() => subject));
  let preset = $state<Preset | 'single'>('produce');
  let resource = $state<ResourceKind>('topic');
  let operations = $state<Operation[]>(['read']);
  let pattern = $state<Rule['pattern']>('literal');
  let name = $state('');

  const allowed = $derived(preset === 'single' ? { resources: [resource], operations } : PRESETS[preset]);
  const hasName = $derived(!allowed.resources.includes('cluster'));
  const rule: Rule = $derived({
    ...allowed,
    to: to.trim(),
    pattern: hasName ? pattern : 'prefix',
    name: hasName ? name : '',
  });

  const isExact = $derived(rule.pattern === 'literal');
  const companions = $derived(preset !== 'single' && isExact && name ? companionsOf(preset, rule) : []);

  async function add() {
    const body =
      preset === 'single'
        ? { grants: grantsOf(rule) }
        : { presets: [{ to: rule.to, preset, ...(isExact ? { name } : { prefix: rule.name }) }] };
    await unwrap(api.POST('/v1/grants', { body }));
    session.check();
    onchange();
  }
</script>

<FormDialog
  title="Add a grant"
  action="Add grant"
  disabled={rule.operations.length === 0}
  onsubmit={add}
  {onclose}
>
  <Field label="Subject" hint="A principal, group:NAME, jwt:SUB, cert:NAME, or everyone">
    <input required autocomplete="off" autocapitalize="off" spellcheck="false" bind:value={to} />
  </Field>
  <Field label="Work">
    <select bind:value={preset}>
      {#each Object.entries(WORK) as [value, label] (value)}<option {value}>{label}</option>{/each}
      <option value="single">Single operations</option>
    </select>
  </Field>
  {#if preset === 'single'}
    <Operations offered={OPERATIONS} bind:selected={operations} />
    <Field label="Resource">
      <select bind:value={resource}>
        {#each Object.entries(RESOURCE_NOUNS) as [value, noun] (value)}<option {value}>{noun}</option>{/each}
      </select>
    </Field>
  {/if}
  {#if hasName}
    <div class="pair">
      <Field label="Match">
        <select bind:value={pattern}>
          <option value="literal">the whole name</option>
          <option value="prefix">the start of the name</option>
        </select>
      </Field>
      <Field label={isExact ? 'Name' : 'Prefix'} hint={isExact ? undefined : 'Leave it empty for all names'}>
        <input
          required={isExact}
          autocomplete="off"
          autocapitalize="off"
          spellcheck="false"
          bind:value={name}
        />
      </Field>
    </div>
  {/if}
  <p role="status">
    {#if rule.operations.length > 0}<b>{rule.to || 'The subject'}</b> <GrantSentence {rule} />
    {:else}Select an operation.{/if}
    {#each companions as companion (JSON.stringify(companion))}
      <br />and <GrantSentence rule={companion} />
    {/each}
  </p>
</FormDialog>

<style>
  .pair {
    display: grid;
    grid-template-columns: 1fr 1fr;
    gap: 16px;
  }
  p {
    padding: 10px 12px;
    border-left: 3px solid var(--water);
    background: var(--ground);
    overflow-wrap: anywhere;
  }
</style>
