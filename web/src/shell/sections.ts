// The sections of the dashboard. The code of each page is loaded when the user first opens it.

import type { Component } from 'svelte';
import type { IconName } from '../components/icons';

export interface Section {
  /** The path after `/ui/`. */
  id: string;
  title: string;
  icon: IconName;
  /** Whether the sidebar has a separator above the section. */
  startsGroup?: boolean;
  /** Whether the section shows nothing without the permission to describe the cluster. */
  needsCluster?: boolean;
  index: () => Promise<{ default: Component }>;
  /** The page at `/ui/ID/NAME`. It is created again when the name changes. */
  detail?: () => Promise<{ default: Component<{ name: string }> }>;
}

/** The number of sections in the tab bar of a narrow screen. The bar's *More* button lists all sections. */
export const MAIN_SECTIONS = 5;

export const SECTIONS: Section[] = [
  {
    id: '',
    title: 'Overview',
    icon: 'overview',
    needsCluster: true,
    index: () => import('../pages/overview/OverviewPage.svelte'),
  },
  {
    id: 'topics',
    title: 'Topics',
    icon: 'topic',
    index: () => import('../pages/topics/TopicsPage.svelte'),
    detail: () => import('../pages/topic/TopicPage.svelte'),
  },
  { id: 'sql', title: 'SQL', icon: 'sql', index: () => import('../pages/sql/SqlPage.svelte') },
  {
    id: 'processors',
    title: 'Processors',
    icon: 'processor',
    index: () => import('../pages/processors/ProcessorsPage.svelte'),
    detail: () => import('../pages/processors/ProcessorPage.svelte'),
  },
  {
    id: 'modules',
    title: 'Modules',
    icon: 'module',
    index: () => import('../pages/modules/ModulesPage.svelte'),
    detail: () => import('../pages/modules/ModulePage.svelte'),
  },
  {
    id: 'groups',
    title: 'Groups',
    icon: 'group',
    index: () => import('../pages/groups/GroupsPage.svelte'),
    detail: () => import('../pages/groups/GroupPage.svelte'),
  },
  {
    id: 'queues',
    title: 'Queues',
    icon: 'queue',
    index: () => import('../pages/queues/QueuesPage.svelte'),
    detail: () => import('../pages/queues/QueuePage.svelte'),
  },
  {
    id: 'produce',
    title: 'Produce',
    icon: 'out',
    startsGroup: true,
    index: () => import('../pages/produce/ProducePage.svelte'),
  },
  {
    id: 'inlets',
    title: 'Inlets',
    icon: 'inlet',
    index: () => import('../pages/inlets/InletsPage.svelte'),
    detail: () => import('../pages/inlets/InletPage.svelte'),
  },
  {
    id: 'mirrors',
    title: 'Mirrors',
    icon: 'mirror',
    index: () => import('../pages/mirrors/MirrorsPage.svelte'),
    detail: () => import('../pages/mirrors/MirrorPage.svelte'),
  },
  {
    id: 'dead-letters',
    title: 'Dead letters',
    icon: 'deadLetter',
    index: () => import('../pages/dead-letters/DeadLettersPage.svelte'),
    detail: () => import('../pages/dead-letters/DeadLettersPage.svelte'),
  },
  {
    id: 'transactions',
    title: 'Transactions',
    icon: 'transaction',
    index: () => import('../pages/transactions/TransactionsPage.svelte'),
  },
  {
    id: 'viewers',
    title: 'Subscribers',
    icon: 'viewer',
    needsCluster: true,
    index: () => import('../pages/viewers/ViewersPage.svelte'),
  },
  {
    id: 'storage',
    title: 'Storage',
    icon: 'storage',
    index: () => import('../pages/storage/StoragePage.svelte'),
  },
  {
    id: 'server',
    title: 'Server',
    icon: 'server',
    needsCluster: true,
    index: () => import('../pages/server/ServerPage.svelte'),
  },
  {
    id: 'tokens',
    title: 'Tokens',
    icon: 'token',
    startsGroup: true,
    index: () => import('../pages/tokens/TokensPage.svelte'),
  },
  { id: 'grants', title: 'Grants', icon: 'grant', index: () => import('../pages/grants/GrantsPage.svelte') },
  { id: 'quotas', title: 'Quotas', icon: 'quota', index: () => import('../pages/quotas/QuotasPage.svelte') },
  { id: 'audit', title: 'Audit', icon: 'audit', index: () => import('../pages/audit/AuditPage.svelte') },
  {
    id: 'manual',
    title: 'Manual',
    icon: 'manual',
    startsGroup: true,
    index: () => import('../pages/manual/ManualPage.svelte'),
  },
];
