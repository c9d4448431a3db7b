<!-- @component Creates a mirror and opens it, or changes one. It shows what the database lacks. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { api, ApiError, unwrap } from '../../api/client';
  import type { Mirror } from '../../api/lists';
  import { ifFound } from '../../api/reads';
  import Field from '../../components/Field.svelte';
  import FormDialog from '../../components/FormDialog.svelte';
  import { href } from '../../links';
  import { router } from '../../state/router.svelte';
  import Findings from './Findings.svelte';
  import { DEFAULT_PUBLICATION, type Finding } from './mirror';

  let { mirror, onclose }: { mirror?: Mirror; onclose: () => void } = $props();

  const before = untrack(() => mirror);
  let name = $state(before?.name ?? '');
  let url = $state('');
  let publication = $state(before?.document.publication ?? '');
  let prefix = $state(before?.document.prefix ?? '');
  let ca = $state(before?.document.ca ?? '');
  let findings = $state.raw<Finding[]>([]);
  let checking = $state(false);

  const action = $derived(before ? 'Save mirror' : 'Create mirror');

  async function put() {
    const params = { path: { mirror: name } };
    if (!before && (await ifFound(unwrap(api.GET('/v1/mirrors/{mirror}', { params })))))
      throw new ApiError(`The mirror ${name} exists. Choose another name.`);
    const body = {
      url: url.trim() || (before?.document.url ?? ''),
      publication: publication.trim() || undefined,
      prefix: prefix.trim() || undefined,
      ca: ca.trim() ? ca : undefined,
    };
    await unwrap(api.PUT('/v1/mirrors/{mirror}', { params, body }));
  }

  async function save() {
    checking = true;
    findings = [];
    try {
      await put();
    } catch (error) {
      findings = ApiError.from(error).problem?.findings ?? [];
      throw findings.length > 0 ? new ApiError('Nothing was saved. Fix each problem, and try again.') : error;
    } finally {
      checking = false;
    }
    router.go(href('mirrors', name), { replace: true });
  }
</script>

<FormDialog
  title={before ? `Edit ${name}` : 'Create a mirror'}
  action={checking ? 'Checking the database…' : action}
  onsubmit={save}
  {onclose}
>
  {#if !before}
    <Field label="Name">
      <input required autocomplete="off" autocapitalize="off" spellcheck="false" bind:value={name} />
    </Field>
  {/if}
  <Field
    label="Database URL"
    hint={before && !before.needs_password
      ? `An empty field keeps ${before.document.url}`
      : 'As for psql: postgresql://USER:PASSWORD@HOST/DATABASE'}
  >
    <input
      type="password"
      autocomplete="new-password"
      required={before?.needs_password ?? true}
      bind:value={url}
    />
  </Field>
  <div class="pair">
    <Field label="Publication" hint="It selects the tables, columns and rows">
      <input
        autocomplete="off"
        autocapitalize="off"
        spellcheck="false"
        placeholder={DEFAULT_PUBLICATION}
        bind:value={publication}
      />
    </Field>
    <Field label="Prefix" hint="Optional: it begins the name of each table">
      <input autocomplete="off" autocapitalize="off" spellcheck="false" bind:value={prefix} />
    </Field>
  </div>
  <Field
    label="Certificate authority"
    hint="Optional, as PEM: for a server that the broker's system does not trust"
  >
    <textarea class="mono" rows="2" spellcheck="false" bind:value={ca}></textarea>
  </Field>
  {#if findings.length > 0}<div {@attach (element) => element.scrollIntoView()}>
      <Findings {findings} />
    </div>{/if}
</FormDialog>

<style>
  .pair {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(180px, 1fr));
    gap: 16px;
  }
</style>
