// When a token expires, and the lines with which a client uses it.

import { formatDuration, quoteForShell } from '../../format';

export const HOUR_MS = 3_600_000;
export const DAY_MS = 24 * HOUR_MS;
const SOON_MS = 14 * DAY_MS;

export function expiryOf(expiresAt: number | null, now: number) {
  if (expiresAt === null) return { kind: 'running', text: 'never expires' } as const;
  const leftMs = expiresAt - now;
  if (leftMs <= 0) return { kind: 'idle', text: 'has expired' } as const;
  const unitMs = [DAY_MS, HOUR_MS, 60_000].find((size) => leftMs >= size) ?? 1000;
  const text = `expires in ${formatDuration(Math.max(1, Math.round(leftMs / unitMs)) * unitMs)}`;
  return { kind: leftMs < SOON_MS ? 'waiting' : 'running', text } as const;
}

/** Parses comma-separated group names. A name may contain spaces, as groups from single sign-on do. */
export function parseGroups(text: string): string[] {
  return text
    .split(',')
    .map((name) => name.trim())
    .filter(Boolean);
}

/** For each kind of client, the text to paste. On the Kafka port, the user is the token's id. */
export function usageOf({ id, token }: { id: string; token: string }, origin: string, tls: boolean) {
  const protocol = `security.protocol=${tls ? 'SASL_SSL' : 'SASL_PLAINTEXT'}\nsasl.mechanism=SCRAM-SHA-256`;
  const module = 'org.apache.kafka.common.security.scram.ScramLoginModule';
  return {
    curl: `export LEVADA_TOKEN=${token}\ncurl -H "Authorization: Bearer $LEVADA_TOKEN" ${quoteForShell(`${origin}/v1/whoami`)}`,
    'Kafka: Java': `${protocol}\nsasl.jaas.config=${module} required username="${id}" password="${token}";`,
    'Kafka: librdkafka': `${protocol}\nsasl.username=${id}\nsasl.password=${token}`,
  };
}
