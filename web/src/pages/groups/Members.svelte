<!-- @component The members of a group. A name selects the member for the checks. -->
<script lang="ts">
  import type { Schemas } from '../../api/client';
  import Scroller from '../../components/Scroller.svelte';
  import { formatAgo } from '../../format';
  import { router } from '../../state/router.svelte';
  import { memberName } from './ladder';

  let { group }: { group: Schemas['GroupDescription'] } = $props();
</script>

<section>
  <div class="head">
    <h2>Members</h2>
    <span class="dim">Select one to see why it receives nothing.</span>
  </div>
  <Scroller label="Members" maxHeight="440px">
    <table>
      <thead>
        <tr>
          <th>Member</th><th class="opt">Client</th><th class="opt">State</th><th class="num">
            Partitions
          </th><th class="num">Last fetch</th>
        </tr>
      </thead>
      <tbody>
        {#each group.members as member (member.member_id)}
          <tr>
            <td>
              <a
                class="link"
                title={member.member_id}
                href={router.withQuery({ member: member.member_id, partition: undefined })}
              >
                {memberName(member)}
              </a>
            </td>
            <td class="mid opt">{member.client}</td>
            <td class="mid opt">{member.state}</td>
            <td class="num">{member.assignment.length}</td>
            <td class="num mid">
              {typeof member.last_fetch_ago_ms === 'number'
                ? formatAgo(0, member.last_fetch_ago_ms)
                : 'unknown'}
            </td>
          </tr>
        {/each}
      </tbody>
    </table>
  </Scroller>
</section>
