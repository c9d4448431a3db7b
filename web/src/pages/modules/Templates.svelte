<!-- @component The source and the commands of a new module, for each world and language. -->
<script lang="ts">
  import { api, unwrap } from '../../api/client';
  import CopyButton from '../../components/CopyButton.svelte';
  import Loaded from '../../components/Loaded.svelte';
  import { Resource } from '../../state/resource.svelte';
  import { router } from '../../state/router.svelte';
  import { WORLDS } from './worlds';

  const LANGUAGES = { rust: 'Rust', js: 'JavaScript', python: 'Python' };

  const resource = new Resource(() => unwrap(api.GET('/v1/module-templates')));
  const world = $derived(router.query('world') ?? 'transform');
  const language = $derived(router.query('language') ?? 'rust');
</script>

<div class="actions">
  <nav class="seg" aria-label="World">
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
      {@render code(
        'Create, build and test',
        [template.new_command, template.install_command, template.build_command, template.test_command].join(
          '\n',
        ),
      )}
      {@render code(template.source_path, template.source)}
    {/if}
  {/snippet}
</Loaded>

{#snippet code(title: string, text: string)}
  <div class="sheet">
    <header class="actions">
      <h2>{title}</h2>
      <CopyButton {text} />
    </header>
    <pre>{text}</pre>
  </div>
{/snippet}

<style>
  header {
    position: relative;
    padding: 8px 8px 8px 16px;
    border-bottom: 1px solid var(--line);
  }
  h2 {
    flex: 1;
  }
  pre {
    padding: 12px 16px;
  }
</style>
