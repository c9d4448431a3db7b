<!-- @component The limits that apply to the user. It shows nothing without one. -->
<script lang="ts">
  import Figures from '../components/Figures.svelte';
  import { session } from '../state/session.svelte';
  import { formatLimit, QUOTA_NAMES, QUOTAS } from './quotas';

  const figures = $derived(
    QUOTA_NAMES.flatMap((quota): [string, string, string][] => {
      const limit = session.user?.quotas[quota];
      return limit ? [[QUOTAS[quota].label, formatLimit(quota, limit), 'at most']] : [];
    }),
  );
</script>

{#if figures.length > 0}<Figures {figures} />{:else}<p class="mid">No quota limits you.</p>{/if}
