<!-- @component The mark and name of Levada. -->
<script lang="ts"></script>

<span>
  <svg width="22" height="22" aria-hidden="true">
    <path class="level" d="M7 11.5h8V17H7z" /><path class="banks" d="M1.5 5.5H6V18h10V5.5h4.5" />
  </svg>
  levada
</span>

<style>
  span {
    display: flex;
    align-items: center;
    gap: 9px;
    height: 28px;
    font-size: 17px;
    font-weight: 600;
    letter-spacing: -0.015em;
  }
  .level {
    fill: var(--water);
  }
  .banks {
    fill: none;
    stroke: var(--ink);
    stroke-width: 1.8;
    stroke-linejoin: round;
    stroke-linecap: round;
  }
</style>
