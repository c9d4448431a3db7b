// The broker's presets, to say what one allows before it is granted.

import { OPERATIONS, RESOURCE_KINDS, type Rule } from '../../access/grants';
import type { Schemas } from '../../api/client';

export type Preset = Schemas['PresetWord'];

type Allowed = Pick<Rule, 'resources' | 'operations'>;

const GROUPS: Allowed = { resources: ['group'], operations: ['read'] };
const TRANSACTIONS: Allowed = { resources: ['transactional_id'], operations: ['write'] };

export const PRESETS: Record<Preset, Allowed> = {
  produce: { resources: ['topic', 'transactional_id'], operations: ['write'] },
  consume: { resources: ['topic', 'group', 'module'], operations: ['read'] },
  develop: { resources: RESOURCE_KINDS.filter((kind) => kind !== 'cluster'), operations: OPERATIONS },
  monitor: { resources: RESOURCE_KINDS, operations: ['describe'] },
  admin: { resources: RESOURCE_KINDS, operations: OPERATIONS },
};

/** What a preset with an exact name also covers: dead-letter topics, and what each client needs of its own. */
const COMPANIONS: Partial<Record<Preset, { suffixes: string[]; clients: Allowed[] }>> = {
  produce: { suffixes: ['.dead-letter'], clients: [TRANSACTIONS] },
  consume: { suffixes: [], clients: [GROUPS] },
  develop: { suffixes: ['.dead-letter', '.state-dead-letter'], clients: [GROUPS, TRANSACTIONS] },
};

/** The rules that a preset with an exact name has besides the rule for that name. */
export function companionsOf(preset: Preset, { to, name, operations }: Rule): Rule[] {
  const rules: Rule[] = [];
  const { suffixes = [], clients = [] } = COMPANIONS[preset] ?? {};
  for (const suffix of name.endsWith('.dead-letter') ? [] : suffixes) {
    rules.push({ to, operations, resources: ['topic'], pattern: 'literal', name: name + suffix });
  }
  for (const allowed of clients) {
    for (const separator of '.-') rules.push({ to, ...allowed, pattern: 'prefix', name: name + separator });
  }
  return rules;
}
