<!-- @component A state as a coloured dot with its word. -->
<script lang="ts" module>
  const DOTS = { running: '', idle: 'off', waiting: 'w', failed: 'f' };
</script>

<script lang="ts">
  let { kind, text }: { kind: keyof typeof DOTS; text: string } = $props();
</script>

<span><i class="dot {DOTS[kind]}"></i>{text}</span>

<style>
  i {
    margin-right: 8px;
    vertical-align: 1px;
  }
</style>
