// The senders that an inlet can have, and its deliveries in words.

import type { Schemas } from '../../api/client';
import { plural } from '../../format';

export type Inlet = Schemas['Inlet'];
export type Delivery = Schemas['InletDelivery'];

/** For each preset, the name of the sender and what the sender calls its secret. */
export const PRESETS: Record<string, { sender: string; secret: string }> = {
  github: { sender: 'GitHub', secret: 'The secret in the settings of the webhook' },
  stripe: { sender: 'Stripe', secret: 'The signing secret of the endpoint, whsec_…' },
  shopify: { sender: 'Shopify', secret: 'The client secret of the app' },
  slack: { sender: 'Slack', secret: 'The signing secret of the app' },
  segment: { sender: 'Segment', secret: 'The write key of the library, or the shared secret of the webhook' },
  twilio: { sender: 'Twilio', secret: 'The auth token of the account' },
  svix: { sender: 'Svix or Clerk', secret: 'The signing secret of the endpoint, whsec_…' },
  'standard-webhooks': { sender: 'Standard Webhooks', secret: 'The signing secret, whsec_…' },
};

export function senderOf({ document }: Inlet): string | undefined {
  return PRESETS[document.preset ?? '']?.sender;
}

/** The kind of credential that a request to the inlet must carry. */
export function loginOf({ document, has_secret, needs_secret }: Inlet): string {
  if (!has_secret && !needs_secret) return 'token';
  if (document.preset === 'segment') return 'write key or signature';
  return (document.preset ?? document.signature) ? 'signature' : 'secret';
}

/** What stops the inlet, or else how its last request has ended. */
export function healthOf({ needs_secret, waiting, health }: Inlet) {
  if (needs_secret) return { kind: 'failed', text: 'needs its secret' } as const;
  if (waiting) return { kind: 'failed', text: 'waits for its owner' } as const;
  return health ? outcomeOf(health) : ({ kind: 'idle', text: 'no deliveries' } as const);
}

export function outcomeOf({ status, counts }: Pick<Delivery, 'status' | 'counts'>) {
  const { stored, repeated, dead_letters } = counts;
  if (status >= 300) return { kind: 'failed', text: `failed with ${status}` } as const;
  const parts = [
    stored && `${plural(stored, 'record')} stored`,
    repeated && plural(repeated, 'repeat'),
    dead_letters && plural(dead_letters, 'dead letter'),
  ];
  const text = parts.filter(Boolean).join(', ') || 'nothing to store';
  if (dead_letters) return { kind: 'waiting', text } as const;
  return { kind: stored ? 'running' : 'idle', text } as const;
}
