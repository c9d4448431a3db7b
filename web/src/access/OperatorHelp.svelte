<!-- @component How the operator of a broker gets in. -->
<script lang="ts"></script>

<dl class="mid">
  <dt>The operator token</dt>
  <dd>
    At each start, the broker writes a new one to the file <code class="nb">operator-token</code> in its data directory.
    It has all permissions.
  </dd>
  <dt>A link instead of a token</dt>
  <dd>
    On the broker's machine, <code class="nb">levada login-link</code> prints a link that logs one browser in. It
    works once, within an hour.
  </dd>
</dl>

<style>
  dt {
    color: var(--ink);
    font-weight: 560;
  }
  dd + dt {
    margin-top: 16px;
  }
</style>
