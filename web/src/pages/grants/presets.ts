// The broker's presets, to say what one allows before it is granted.

import { OPERATIONS, RESOURCE_KINDS, type Rule } from '../../access/grants';
import type { Schemas } from '../../api/client';

export type Preset = Schemas['PresetWord'];

export const PRESETS: Record<Preset, Pick<Rule, 'resources' | 'operations'>> = {
  produce: { resources: ['topic', 'transactional_id'], operations: ['write'] },
  consume: { resources: ['topic', 'group', 'module'], operations: ['read'] },
  develop: { resources: RESOURCE_KINDS.filter((kind) => kind !== 'cluster'), operations: OPERATIONS },
  monitor: { resources: RESOURCE_KINDS, operations: ['describe'] },
  admin: { resources: RESOURCE_KINDS, operations: OPERATIONS },
};
