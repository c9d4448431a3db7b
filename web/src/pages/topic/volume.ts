// Reads the volume of a whole topic in buckets with round boundaries, so that bars keep their height while
// time passes.

import { api, unwrap } from '../../api/client';
import { roundStep } from './timeline';

export async function readVolume(topic: string, bucketsMax: number) {
  const all = await request(topic, { buckets: 1 });
  const span = Math.max(all.to - all.from, bucketsMax * 500);
  const step = roundStep(span, bucketsMax);
  const from = Math.max(0, Math.floor((all.to - span) / step) * step);
  const buckets = Math.ceil((all.to - from) / step);
  return request(topic, { from, to: from + buckets * step, buckets });
}

function request(topic: string, query: { from?: number; to?: number; buckets: number }) {
  return unwrap(api.GET('/v1/topics/{topic}/volume', { params: { path: { topic }, query } }));
}
