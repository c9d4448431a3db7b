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
  // Its centroids can have NaN, which only bytes keep.
  /** @param {TDigest} digest */
  save(digest) {
    const numbers = [digest.n, digest.last_cumulate];
    digest.centroids.each(({ mean, n, cumn, mean_cumn }) => void numbers.push(mean, n, cumn, mean_cumn));
    return new Uint8Array(new Float64Array(numbers).buffer).toBase64();
  },
  /** @param {string} stored */
  load(stored) {
    const numbers = new Float64Array(Uint8Array.fromBase64(stored).buffer);
    const digest = Object.assign(new TDigest(COMPRESSION), { n: numbers[0], last_cumulate: numbers[1] });
    for (let at = 2; at < numbers.length; at += 4) {
      digest.centroids.insert({ mean: numbers[at], n: numbers[at + 1], cumn: numbers[at + 2], mean_cumn: numbers[at + 3] });
    }
    return digest;
  },
});
