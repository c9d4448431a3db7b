<!-- @component All modules, the upload of a new one, and templates. -->
<script lang="ts">
  import { listModules } from '../../api/lists';
  import Loaded from '../../components/Loaded.svelte';
  import PageTitle from '../../components/PageTitle.svelte';
  import Scroller from '../../components/Scroller.svelte';
  import State from '../../components/State.svelte';
  import Tabs from '../../components/Tabs.svelte';
  import Time from '../../components/Time.svelte';
  import { formatBytes, plural } from '../../format';
  import { href } from '../../links';
  import { Resource } from '../../state/resource.svelte';
  import { router } from '../../state/router.svelte';
  import Columns from './Columns.svelte';
  import Templates from './Templates.svelte';
  import Trial from './Trial.svelte';
  import Upload from './Upload.svelte';
  import Users from './Users.svelte';

  const resource = new Resource(listModules, 5000);
</script>

<PageTitle title={resource.value?.length ? plural(resource.value.length, 'module') : 'Modules'}>
  <p>A module is your own code in a sandbox. Try it on real records before you activate it.</p>
  {#snippet actions()}<a class="btn go" href={href('modules', undefined, { new: 1 })}>
      Write a script
    </a>{/snippet}
</PageTitle>
<Tabs label="Modules" tabs={{ list: 'Uploaded', templates: 'Templates' }} />

<Columns>
  {#snippet side()}<Upload />{/snippet}
  {#if router.query('tab') === 'templates'}
    <Templates />
  {:else}
    <Loaded {resource} what="the modules">
      {#snippet children(modules)}
        {#if modules.length === 0}
          <State
            kind="empty"
            title="No modules yet"
            text="Write a script in JavaScript, or build a .wasm file in Rust, Go, JavaScript, TypeScript or Python."
          />
        {:else}
          <Scroller label="Modules">
            <table>
              <thead>
                <tr>
                  <th>Module</th><th>Kind</th><th>Active version</th><th class="opt">Used by</th><th
                    class="num opt"
                  >
                    Size
                  </th><th class="num opt">Uploaded</th>
                </tr>
              </thead>
              <tbody>
                {#each modules as module (module.name)}
                  {const active = $derived(
                    module.versions.find(({ version }) => version === module.active_version),
                  )}
                  <tr>
                    <td><a href={href('modules', module.name)}><b>{module.name}</b></a></td>
                    <td class="mid">{active?.worlds.join(', ')}</td>
                    <td class="prose">
                      {module.active_version}
                      {#if module.versions.length > 1}<span class="dim">
                          of {module.versions.at(-1)?.version}
                        </span>{/if}
                      {#if module.trial}<Trial trial={module.trial} short />{/if}
                    </td>
                    <td class="opt"><Users {module} /></td>
                    <td class="num opt mid">{formatBytes(active?.size_bytes ?? 0)}</td>
                    <td class="num opt mid">
                      {#if active}<Time ms={active.created_at} ago />{/if}
                    </td>
                  </tr>
                {/each}
              </tbody>
            </table>
          </Scroller>
        {/if}
      {/snippet}
    </Loaded>
  {/if}
</Columns>
