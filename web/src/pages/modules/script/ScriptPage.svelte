<!-- @component Loads what the editor begins with: the topics and groups, and of an existing module the text of a version. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { api, unwrap } from '../../../api/client';
  import { listGroups } from '../../../api/lists';
  import Loaded from '../../../components/Loaded.svelte';
  import PageTitle from '../../../components/PageTitle.svelte';
  import { Resource } from '../../../state/resource.svelte';
  import { router } from '../../../state/router.svelte';
  import { emptyConfig, readUsage } from '../inputs';
  import ScriptEditor from './ScriptEditor.svelte';
  import { TEMPLATES } from './templates';

  let { name }: { name?: string } = $props();

  // Separate, because the list fails while a coordinator is down. The groups of the broker have no assignor.
  const groups = new Resource(async () =>
    (await listGroups()).filter(({ group }) => !group.startsWith('__')),
  );
  const resource = new Resource(async () => {
    if (!name) return { usage: await readUsage({ name: '', used_by: [] }), text: TEMPLATES.transform };
    const path = { module: name, version: Number(untrack(() => router.query('edit'))) };
    const module = await unwrap(api.GET('/v1/modules/{module}', { params: { path } }));
    const text = await unwrap(
      api.GET('/v1/modules/{module}/versions/{version}/wasm', { params: { path }, parseAs: 'text' }),
    );
    const usage = await readUsage(module);
    usage.config ??= emptyConfig(module.versions.find(({ version }) => version === path.version));
    return { module, usage, text };
  });
</script>

{#if !resource.value}<PageTitle title={name ?? 'A new script'} />{/if}
<Loaded {resource} what="the script">
  {#snippet children({ module, usage, text })}<ScriptEditor
      {module}
      {usage}
      groups={groups.value ?? []}
      stored={text}
    />{/snippet}
</Loaded>
