<!-- @component In place of a page about the whole cluster: what the user may do instead. -->
<script lang="ts">
  import OwnGrants from '../access/OwnGrants.svelte';
  import PageTitle from '../components/PageTitle.svelte';
  import { href } from '../links';
  import { session } from '../state/session.svelte';

  let { title }: { title: string } = $props();
</script>

<PageTitle title="You are logged in as {session.user?.principal}">
  <p>The page {title} needs the permission to describe the cluster. The other pages show what you may see.</p>
  {#snippet actions()}<a class="btn go" href={href('topics')}>Show your topics</a>{/snippet}
</PageTitle>
<section>
  <div class="head"><h2>Your grants</h2></div>
  <OwnGrants />
</section>
