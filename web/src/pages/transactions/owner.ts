// Names the owner of a transaction. The transactional ids of processors and mirrors are internal, and hard to read.

import { href } from '../../links';

export interface Owner {
  name: string;
  /** The processor or mirror that owns the transaction; absent for a client's transaction. */
  internal?: { kind: 'processor' | 'mirror'; href: string };
}

/**
 * Finds the owner of a transactional id. A processor's id is `__processor.NAME.TOPIC_ID.PARTITION`, and a
 * mirror's is `__mirror.NAME`.
 */
export function ownerOf(transactionalId: string): Owner {
  const processor = /^__processor\.(.+)\.[0-9a-f]{32}\.\d+$/.exec(transactionalId)?.[1];
  if (processor)
    return { name: processor, internal: { kind: 'processor', href: href('processors', processor) } };
  const mirror = /^__mirror\.(.+)$/.exec(transactionalId)?.[1];
  if (mirror) return { name: mirror, internal: { kind: 'mirror', href: href('mirrors', mirror) } };
  return { name: transactionalId };
}
