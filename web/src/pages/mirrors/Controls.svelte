<!-- @component Pause, resume, copy, edit and delete. -->
<script lang="ts">
  import { api, unwrap } from '../../api/client';
  import type { Mirror } from '../../api/lists';
  import Confirm from '../../components/Confirm.svelte';
  import Dialog from '../../components/Dialog.svelte';
  import FormDialog from '../../components/FormDialog.svelte';
  import Problem from '../../components/Problem.svelte';
  import { href } from '../../links';
  import { Action } from '../../state/resource.svelte';
  import { router } from '../../state/router.svelte';
  import Findings from './Findings.svelte';
  import type { Finding } from './mirror';

  let { mirror, onchange }: { mirror: Mirror; onchange: () => void } = $props();

  const resuming = new Action();
  const name = $derived(mirror.name);
  const params = $derived({ path: { mirror: name } });
  let dialog = $state<'pause' | 'copy' | 'delete'>();
  /** What the deletion has left in the database. */
  let leftovers = $state.raw<Finding[]>([]);

  async function control(action: 'pause' | 'resume' | 'copy') {
    await unwrap(api.POST(`/v1/mirrors/{mirror}/${action}`, { params }));
    onchange();
  }

  async function deleteMirror() {
    leftovers = (await unwrap(api.DELETE('/v1/mirrors/{mirror}', { params }))).findings;
    if (leftovers.length === 0) router.go(href('mirrors'));
  }

  function close() {
    dialog = undefined;
  }
</script>

{#if mirror.status.state === 'paused'}
  <button class="btn go" onclick={() => resuming.run(() => control('resume'))}>Resume</button>
{:else}
  <button class="btn" onclick={() => (dialog = 'pause')}>Pause</button>
  <button class="btn" onclick={() => (dialog = 'copy')}>Compare tables</button>
{/if}
<a class="btn" href={router.withQuery({ edit: 1 })}>Edit</a>
<button class="btn danger" onclick={() => (dialog = 'delete')}>Delete</button>

{#if leftovers.length > 0}
  <Dialog title="The mirror {name} is deleted" onclose={() => router.go(href('mirrors'))}>
    <Findings findings={leftovers} />
    <form method="dialog"><button class="btn">Close</button></form>
  </Dialog>
{:else if resuming.error}
  <Dialog title="Cannot resume {name}" onclose={() => (resuming.error = undefined)}>
    <Problem error={resuming.error} />
    <form method="dialog"><button class="btn">Close</button></form>
  </Dialog>
{:else if dialog === 'pause'}
  <FormDialog title="Pause {name}" action="Pause mirror" onsubmit={() => control('pause')} onclose={close}>
    <p>
      Its tables stay as they are. The broker drops its slot, so the database keeps no WAL for it. When you
      resume it, it reads all tables again.
    </p>
  </FormDialog>
{:else if dialog === 'copy'}
  <FormDialog
    title="Compare the tables of {name}"
    action="Begin the copy"
    onsubmit={() => control('copy')}
    onclose={close}
  >
    <p>
      A copy reads all tables in the database, and writes the differences. Readers keep the last commit until
      it ends.
    </p>
  </FormDialog>
{:else if dialog === 'delete'}
  <Confirm
    title="Delete the mirror {name}"
    {name}
    action="Delete mirror"
    onconfirm={deleteMirror}
    onclose={close}
  >
    <p>
      This cannot be undone: for a break, pause the mirror. The broker drops its slot, and forgets its
      password. Its tables stay, and readers get their old rows without a warning. To mirror them again, you
      must first drop them.
    </p>
  </Confirm>
{/if}
