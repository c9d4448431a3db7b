// The unsaved text of the editor, in the browser's storage. Each principal has its own drafts.

export interface Draft {
  name: string;
  text: string;
  /** The source of a new script in each of the other worlds. */
  others: Record<string, string>;
  /** The query string of the URL, which has the inputs of the dry run. */
  search: string;
}

export function draftKey(principal: string, module?: string, version?: string): string {
  return `levada.draft.${JSON.stringify([principal, module, version])}`;
}

export function readDraft(key: string): Draft | undefined {
  try {
    const draft = JSON.parse(localStorage.getItem(key) ?? '{}') as Partial<Draft>;
    return typeof draft.text === 'string'
      ? { name: '', others: {}, search: '', ...draft, text: draft.text }
      : undefined;
  } catch {
    return undefined;
  }
}

/**
 * Stores a draft, or removes it if `draft` is `undefined`. Returns false if the storage is full or turned
 * off.
 */
export function writeDraft(key: string, draft: Draft | undefined): boolean {
  try {
    if (draft) localStorage.setItem(key, JSON.stringify(draft));
    else localStorage.removeItem(key);
    return true;
  } catch {
    return false;
  }
}
