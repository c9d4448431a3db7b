// Changes two things in mdBook's search: the order of the results, and what a question in whole words finds.
/* global elasticlunr */
'use strict';

// Most readers use or operate Levada, so the copies of other files come later.
const LATER = /^Files of the repository » /;
const LATER_WEIGHT = 0.3;

const searchIndex = elasticlunr.Index.prototype.search;

elasticlunr.Index.prototype.search = function (query, options) {
  let results = searchIndex.call(this, query, options);
  // No section has all words, so show the sections that have some.
  if (results.length === 0) results = searchIndex.call(this, query, { ...options, bool: 'OR' });
  for (const result of results) {
    if (LATER.test(result.doc.breadcrumbs)) result.score *= LATER_WEIGHT;
  }
  return results.sort((a, b) => b.score - a.score);
};
