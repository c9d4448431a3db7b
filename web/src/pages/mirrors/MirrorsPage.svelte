<!-- @component All mirrors with their states. -->
<script lang="ts">
  import { listMirrors } from '../../api/lists';
  import CodeSheet from '../../components/CodeSheet.svelte';
  import Loaded from '../../components/Loaded.svelte';
  import PageTitle from '../../components/PageTitle.svelte';
  import Scroller from '../../components/Scroller.svelte';
  import State from '../../components/State.svelte';
  import Status from '../../components/Status.svelte';
  import { formatBytes, formatCount, plural } from '../../format';
  import { href } from '../../links';
  import { Resource } from '../../state/resource.svelte';
  import { router } from '../../state/router.svelte';
  import { session } from '../../state/session.svelte';
  import { databaseOf, DEFAULT_PUBLICATION, formatLag, statusOf } from './mirror';
  import MirrorDialog from './MirrorDialog.svelte';

  const list = new Resource(listMirrors, 2000);

  const mirrors = $derived(list.value ?? []);
</script>

<PageTitle title={mirrors.length ? plural(mirrors.length, 'mirror') : 'Mirrors'}>
  <p>
    A mirror is change data capture (CDC) from PostgreSQL. Queries see a consistent snapshot of all its
    tables.
  </p>
  {#snippet actions()}<a class="btn go" href={router.withQuery({ new: 1 })}>Create a mirror</a>{/snippet}
</PageTitle>

<Loaded resource={list} what="the mirrors">
  {#if mirrors.length === 0}
    <State
      kind="empty"
      title={session.hasAllPermissions ? 'No mirrors yet' : 'No mirrors that you may see'}
      text="Publish some tables in PostgreSQL, and paste its URL. The broker checks the server, and shows what it lacks."
    />
    <div class="first">
      <CodeSheet
        title="First choose the tables, in PostgreSQL"
        text="CREATE PUBLICATION {DEFAULT_PUBLICATION} FOR TABLE orders, customers;"
      />
    </div>
  {:else}
    <section>
      <Scroller label="Mirrors">
        <table class="wraps">
          <thead>
            <tr>
              <th>Mirror</th><th>State</th><th class="num opt">Tables</th><th class="num">Lag</th>
              <th class="num opt">Held WAL</th><th class="opt">Database</th>
            </tr>
          </thead>
          <tbody>
            {#each mirrors as mirror (mirror.name)}
              {const { kind, text } = $derived(statusOf(mirror))}
              {const { tables, held_wal_bytes } = $derived(mirror.status)}
              <tr>
                <td><a href={href('mirrors', mirror.name)}><b>{mirror.name}</b></a></td>
                <td><Status {kind} {text} /></td>
                <td class="num opt">{formatCount(tables.length)}</td>
                <td class="num">{formatLag(mirror)}</td>
                <td class="num opt">{held_wal_bytes === null ? '–' : formatBytes(held_wal_bytes)}</td>
                <td class="mono mid opt">{databaseOf(mirror)}</td>
              </tr>
            {/each}
          </tbody>
        </table>
      </Scroller>
    </section>
  {/if}
</Loaded>

{#if router.query('new')}
  <MirrorDialog onclose={() => router.setQuery({ new: undefined }, { replace: true })} />
{/if}

<style>
  .first {
    max-width: 640px;
  }
</style>
