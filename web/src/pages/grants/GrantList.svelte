<!-- @component The grants of all subjects or of one, as sentences. It revokes them. -->
<script lang="ts">
  import { grantsOf, rulesOf, type Operation, type Rule } from '../../access/grants';
  import GrantSentence from '../../access/GrantSentence.svelte';
  import { readGrants } from '../../api/access';
  import { api, unwrap } from '../../api/client';
  import CursorButtons from '../../components/CursorButtons.svelte';
  import FormDialog from '../../components/FormDialog.svelte';
  import Loaded from '../../components/Loaded.svelte';
  import QueryFilter from '../../components/QueryFilter.svelte';
  import Scroller from '../../components/Scroller.svelte';
  import State from '../../components/State.svelte';
  import { href } from '../../links';
  import { Resource } from '../../state/resource.svelte';
  import { router } from '../../state/router.svelte';
  import { session } from '../../state/session.svelte';
  import GrantDialog from './GrantDialog.svelte';
  import Operations from './Operations.svelte';

  const to = $derived(router.query('to'));
  const cursor = $derived(router.query('cursor'));
  const resource = new Resource(() => readGrants(to, cursor), 10_000);
  let revoking = $state.raw<Rule>();
  let operations = $state<Operation[]>([]);

  async function revoke(rule: Rule) {
    await unwrap(api.POST('/v1/grants/revoke', { body: { grants: grantsOf(rule) } }));
    resource.refresh();
    session.check();
  }
</script>

<div class="filters"><QueryFilter parameter="to" label="Filter by subject (whole name)" /></div>
<Loaded {resource} what="the grants">
  {#snippet children({ grants, next_cursor })}
    {const rules = $derived(rulesOf(grants))}
    {#if rules.length === 0}
      <State
        kind="empty"
        title={to ? `${to} has no grants of its own` : cursor ? 'No more grants' : 'No grants yet'}
        text="A principal has its own grants, those of its groups, and those of everyone. The operator needs none."
      />
    {:else}
      <Scroller label="Grants">
        <table>
          <thead>
            <tr>
              <th class="subject">Subject</th><th>Permission</th><th><span class="hide">Actions</span></th>
            </tr>
          </thead>
          <tbody>
            {#each rules as rule, index (JSON.stringify(rule))}
              <tr>
                <td class={['prose', { continued: rules[index + 1]?.to === rule.to }]} id="subject-{index}">
                  {#if rules[index - 1]?.to === rule.to}<span class="hide">{rule.to}</span>
                  {:else}<a href={href('grants', undefined, { to: rule.to })}><b>{rule.to}</b></a>{/if}
                </td>
                <td class="prose" id="rule-{index}"><GrantSentence {rule} /></td>
                <td class="buttons">
                  {#if session.mayManage}
                    <button
                      class="btn small"
                      aria-describedby="subject-{index} rule-{index}"
                      onclick={() => ([revoking, operations] = [rule, rule.operations])}
                    >
                      Revoke
                    </button>
                  {/if}
                </td>
              </tr>
            {/each}
          </tbody>
        </table>
      </Scroller>
    {/if}
    <CursorButtons next={next_cursor} what="grants" />
  {/snippet}
</Loaded>

{#if revoking}
  {const rule = $derived(revoking)}
  <FormDialog
    title="Revoke a grant"
    action="Revoke grant"
    danger
    disabled={operations.length === 0}
    onsubmit={() => revoke({ ...rule, operations })}
    onclose={() => (revoking = undefined)}
  >
    <p><b>{rule.to}</b> <GrantSentence {rule} /></p>
    {#if rule.operations.length > 1}<Operations offered={rule.operations} bind:selected={operations} />{/if}
    <p class="mid">
      Readers and processors that need it stop within a second, unless another grant allows their work.
    </p>
  </FormDialog>
{:else if router.query('new') && session.mayManage}
  <GrantDialog
    subject={to}
    onchange={() => resource.refresh()}
    onclose={() => router.setQuery({ new: undefined }, { replace: true })}
  />
{/if}

<style>
  .subject {
    width: 18%;
  }
  td.prose:first-child {
    min-width: 112px;
    vertical-align: top;
  }
  .continued {
    border-bottom: 0;
  }
  p {
    overflow-wrap: anywhere;
  }
</style>
