// The median of the amounts, with the t-digest of npm.

import { TDigest } from 'tdigest';

import { sketchAggregator } from './sketch.js';

// The digest then has about 150 centroids.
const COMPRESSION = 0.05;

export default sketchAggregator({
  zero: () => new TDigest(COMPRESSION),
  /** @type {(digest: TDigest, record: { value: { amount: number } }) => TDigest} */
  add(digest, { value }) {
    digest.push(value.amount);
    return digest;
  },
  value: (digest) => digest.percentile(0.5),
  // `toArray` and `push_centroid` would merge centroids again, so the loaded digest would differ from the saved one.
  /** @param {TDigest} digest */
  save(digest) {
    const centroids = [];
    digest.centroids.each((centroid) => void centroids.push(centroid));
    return { n: digest.n, last_cumulate: digest.last_cumulate, centroids };
  },
  /** @param {{ n: number, last_cumulate: number, centroids: object[] }} stored */
  load({ centroids, ...counts }) {
    const digest = Object.assign(new TDigest(COMPRESSION), counts);
    for (const centroid of centroids) digest.centroids.insert(centroid);
    return digest;
  },
});
