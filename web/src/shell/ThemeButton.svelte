<!-- @component Switches between light and dark. `?theme=` wins over the user's choice, and that over the system's. -->
<script lang="ts">
  import { MediaQuery } from 'svelte/reactivity';
  import Icon from '../components/Icon.svelte';
  import { router } from '../state/router.svelte';

  const STORAGE_KEY = 'levada.theme';

  const systemIsDark = new MediaQuery('prefers-color-scheme: dark');
  let choice = $state(router.query('theme') ?? localStorage.getItem(STORAGE_KEY));
  const dark = $derived(choice ? choice === 'dark' : systemIsDark.current);

  function toggle() {
    // A switch back to the system's theme follows the system again.
    choice = dark !== systemIsDark.current ? null : dark ? 'light' : 'dark';
    if (choice) localStorage.setItem(STORAGE_KEY, choice);
    else localStorage.removeItem(STORAGE_KEY);
  }

  $effect.pre(() => {
    document.documentElement.dataset.theme = dark ? 'dark' : 'light';
  });
</script>

<button class="square" aria-label="Switch to the {dark ? 'light' : 'dark'} theme" onclick={toggle}>
  <Icon name="theme" />
</button>
