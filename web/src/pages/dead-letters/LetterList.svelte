<!-- @component Dead letters grouped by error, the letters with the selected error, and the selected record. -->
<script lang="ts">
  import { listQueues } from '../../api/lists';
  import PageButtons from '../../components/PageButtons.svelte';
  import PayloadText from '../../components/PayloadText.svelte';
  import RecordView from '../../components/RecordView.svelte';
  import Scroller from '../../components/Scroller.svelte';
  import State from '../../components/State.svelte';
  import Status from '../../components/Status.svelte';
  import Time from '../../components/Time.svelte';
  import { formatCount, plural } from '../../format';
  import { href, moduleHref, recordHref } from '../../links';
  import { keyOf, positionOf } from '../../records/payload';
  import { Resource } from '../../state/resource.svelte';
  import { router } from '../../state/router.svelte';
  import { groupByError, type DeadLetter } from './letters';

  let { topic, letters }: { topic: string; letters: DeadLetter[] } = $props();

  const ERRORS_PER_PAGE = 6;
  const LETTERS_PER_PAGE = 12;
  let errorPage = $state(0);
  let page = $state(0);

  // A letter names its queue in the header `group`.
  const queues = new Resource(listQueues);
  const errors = $derived(groupByError(letters));
  const selected = $derived(
    letters.find(({ record }) => positionOf(record) === router.query('record')) ?? errors[0]?.[1][0],
  );
  const similar = $derived(errors.find(([, group]) => selected && group.includes(selected))?.[1] ?? []);

  function linkTo(letter?: DeadLetter): string {
    return router.withQuery({ record: letter && positionOf(letter.record) });
  }
</script>

{#if selected}
  {const { origin, module, group, attempts } = $derived(selected)}
  <div class="two">
    <div>
      <h2>By error</h2>
      <ul aria-label="Errors">
        {#each errors.slice(errorPage * ERRORS_PER_PAGE, (errorPage + 1) * ERRORS_PER_PAGE) as [pattern, members] (pattern)}
          <li>
            <a
              class="error"
              href={linkTo(members[0])}
              aria-current={members === similar || undefined}
              onclick={() => (page = 0)}
            >
              <b class="num">{formatCount(members.length)}</b>
              <span class="clip">{members[0]?.error}</span>
              <span class="share">
                <span style:width="{(100 * members.length) / letters.length}%"></span>
              </span>
            </a>
          </li>
        {/each}
      </ul>
      <PageButtons bind:page={errorPage} size={ERRORS_PER_PAGE} total={errors.length} what="errors" />
      <section>
        <Scroller label="Dead letters with this error">
          <table>
            <thead><tr><th>Dead letter</th><th class="opt">Time</th><th>Key</th><th>State</th></tr></thead>
            <tbody>
              {#each similar.slice(page * LETTERS_PER_PAGE, (page + 1) * LETTERS_PER_PAGE) as letter (positionOf(letter.record))}
                <tr aria-current={letter === selected || undefined}>
                  <td><a class="link num" href={linkTo(letter)}>{positionOf(letter.record)}</a></td>
                  <td class="mid opt"><Time ms={letter.record.timestamp} /></td>
                  <td><PayloadText payload={keyOf(letter.record)} limit={24} /></td>
                  <td>
                    {#if letter.isFromState}<Status
                        kind="idle"
                        text="not for a redrive"
                      />{:else if letter.handled}<Status
                        kind="idle"
                        text="handled by a redrive"
                      />{:else}<Status kind="waiting" text="waiting" />{/if}
                    {#if letter.redriveCount > 0}<span class="tag">
                        failed again after {plural(letter.redriveCount, 'redrive')}
                      </span>{/if}
                  </td>
                </tr>
              {/each}
            </tbody>
          </table>
        </Scroller>
        <PageButtons bind:page size={LETTERS_PER_PAGE} total={similar.length} what="dead letters" />
      </section>
    </div>
    <div class="stack">
      <div class="reason">
        <h2 class="fail">{selected.error}</h2>
        <div class="facts">
          {#if origin}<span>
              from <a class="link" href={recordHref(origin.topic, origin.partition, origin.offset)}>
                {origin.topic}
                {positionOf(origin)}
              </a>
            </span>{/if}
          {#if module}<span>
              module <a class="link" href={moduleHref(module)}>{module}</a>
            </span>{/if}
          {#if group?.startsWith('__processor.')}
            {const processor = $derived(group.replace('__processor.', ''))}
            <span>processor <a class="link" href={href('processors', processor)}>{processor}</a></span>
          {:else if queues.value?.some(({ name }) => name === group)}
            <span>queue <a class="link" href={href('queues', group)}>{group}</a></span>
          {:else if group}<span>group <a class="link" href={href('groups', group)}>{group}</a></span>{/if}
          {#if attempts}<span>attempts <b>{attempts}</b></span>{/if}
        </div>
      </div>
      <RecordView record={selected.record} {topic} />
    </div>
  </div>
{:else}
  <State kind="empty" title="No dead letters in {topic}" />
{/if}

<style>
  ul {
    margin-top: 8px;
  }
  section {
    margin-top: 20px;
  }
  td {
    height: 32px;
  }
  .error {
    display: grid;
    grid-template-columns: 44px minmax(0, 1fr) 20%;
    gap: 12px;
    align-items: center;
    height: 40px;
    padding: 0 12px;
    border-radius: 5px;
  }
  .error b {
    font-size: 17px;
  }
  .error:hover,
  [aria-current] {
    background: var(--sunk);
  }
  .share {
    border-block: 1px dashed var(--line-2);
  }
  .share span {
    display: block;
    height: 10px;
    border-right: 3px solid var(--fail-mark);
    background: var(--fail-fill);
  }
  .reason {
    overflow-wrap: anywhere;
  }
  .facts {
    gap: 4px 20px;
  }
</style>
