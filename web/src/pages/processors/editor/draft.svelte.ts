// The processor definition that the user edits. Its JSON text is the only state: the form reads and changes
// parts of that text, so form and JSON always agree, and the form loses nothing that it does not show.

import type { ApiError } from '../../../api/client';
import { setAt } from '../../../records/edit';
import { indentJson, jsonError, readFields, textAt, unquote } from '../../../records/json';

export const OUTPUTS = '/stateful/outputs';

export class Draft {
  text = $state('');
  /** The broker's last rejection. */
  error = $state.raw<ApiError>();
  readonly syntaxError = $derived(jsonError(this.text));

  constructor(text: string) {
    this.text = indentJson(text);
  }

  /** The JSON text at a pointer. */
  get(pointer: string): string | undefined {
    return textAt(this.text, pointer);
  }

  string(pointer: string): string {
    return unquote(this.get(pointer) ?? '');
  }

  /** The field names of the object at a pointer, or the indexes of the array there. */
  names(pointer: string): string[] {
    return [...new Set(readFields(this.get(pointer) ?? '').map(({ name }) => name))];
  }

  /** The broker's error for exactly this pointer, ignoring errors for anything below it. */
  errorOnlyAt(pointer: string): string | undefined {
    return this.error?.problem?.errors?.find((error) => error.pointer === pointer)?.detail;
  }

  /** Sets the JSON text at a pointer. `undefined` removes the value. */
  set(pointer: string, json: string | undefined): void {
    this.text = indentJson(setAt(this.text, pointer, json));
    if (this.error?.at(pointer)) this.error = undefined;
  }
}
