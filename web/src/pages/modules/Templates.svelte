<!-- @component The source and the commands of a new module, for each world and language. -->
<script lang="ts">
  import { api, unwrap } from '../../api/client';
  import CodeSheet from '../../components/CodeSheet.svelte';
  import Loaded from '../../components/Loaded.svelte';
  import { Resource } from '../../state/resource.svelte';
  import { router } from '../../state/router.svelte';
  import { WORLDS } from './worlds';

  const LANGUAGES = { rust: 'Rust', js: 'JavaScript', ts: 'TypeScript', python: 'Python', go: 'Go' };

  const resource = new Resource(() => unwrap(api.GET('/v1/module-templates')));
  const world = $derived(router.query('world') ?? 'transform');
  const language = $derived(router.query('language') ?? 'rust');
</script>

<div class="actions">
  <nav class="seg" aria-label="Module kind">
    {#each Object.keys(WORLDS) as id (id)}<a
        href={router.withQuery({ world: id })}
        aria-current={id === world || undefined}
      >
        {id}
      </a>{/each}
  </nav>
  <nav class="seg" aria-label="Language">
    {#each Object.entries(LANGUAGES) as [id, label] (id)}<a
        href={router.withQuery({ language: id })}
        aria-current={id === language || undefined}
      >
        {label}
      </a>{/each}
  </nav>
</div>

<Loaded {resource} what="the templates">
  {#snippet children({ templates })}
    {const template = $derived(
      templates.find((template) => template.world === world && template.language === language),
    )}
    {#if template}
      <p class="mid">
        This module {WORLDS[world]}. Run the commands, then drop <code>{template.wasm_path}</code> on this page.
      </p>
      <CodeSheet
        title="Create, build and test"
        text={[
          template.new_command,
          template.install_command,
          template.build_command,
          template.test_command,
        ].join('\n')}
      />
      <CodeSheet title={template.source_path} text={template.source} />
    {:else}
      <p class="mid">This language has no template for this kind of module. Choose another language.</p>
    {/if}
  {/snippet}
</Loaded>
