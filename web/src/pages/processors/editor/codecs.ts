// How the text of a form field becomes JSON, and back. Text that cannot be converted becomes a JSON string,
// so the definition stays valid JSON, and the broker rejects it at this field.

import { compactJson, objectOf, setAt } from '../../../records/edit';
import { jsonError, readFields, textAt, unquote } from '../../../records/json';

export interface Codec {
  toText: (json: string) => string;
  /**
   * Converts the text to JSON; `undefined` removes the field from the definition. `before` is the field's
   * JSON before the user began to type.
   */
  toJson: (text: string, before?: string) => string | undefined;
}

const UNITS = [
  ['d', 86_400_000],
  ['h', 3_600_000],
  ['min', 60_000],
  ['s', 1000],
  ['ms', 1],
] as const;

export const TEXT: Codec = { toText: unquote, toJson: (text) => (text ? JSON.stringify(text) : undefined) };

/** The codec for a string that stays in the definition even when it is empty. */
export const REQUIRED_TEXT: Codec = { toText: unquote, toJson: (text) => JSON.stringify(text) };

/** The codec for any JSON value. A string needs quotes only if it would be JSON without them. */
export const VALUE: Codec = {
  toText: (json) => (jsonError(unquote(json)) ? unquote(json) : compactJson(json)),
  toJson: (text) => (jsonError(text.trim()) ? TEXT.toJson(text) : text.trim()),
};

export const REQUIRED_VALUE: Codec = { ...VALUE, toJson: (text) => VALUE.toJson(text) ?? '""' };

/** The codec for a choice between `false` and `true`. A definition omits a flag that has its default. */
export function flagWithDefault(value: boolean): Codec {
  return { toText: (json) => json, toJson: (text) => (text === String(!value) ? text : undefined) };
}

export const FLAG = flagWithDefault(false);

/** The codec for milliseconds, written as "90 s", "1.5 h" or "-1 h". */
export const DURATION: Codec = {
  toText(json) {
    const unit = UNITS.find(([, ms]) => /^-?[1-9]\d{0,14}$/.test(json) && Number(json) % ms === 0);
    return unit ? `${Number(json) / unit[1]} ${unit[0]}` : unquote(json);
  },
  toJson(text) {
    const [, count, name] = /^(-?\d{1,15}(?:\.\d+)?) *([a-z]*)$/.exec(text.trim()) ?? [];
    const unit = UNITS.find(([unit]) => unit === (name || 'ms'));
    return count && unit ? String(Math.round(Number(count) * unit[1])) : TEXT.toJson(text);
  },
};

/** The codec for a comma-separated list of strings. */
export const LIST: Codec = {
  toText: (json) =>
    json.startsWith('[')
      ? readFields(json)
          .map(({ text }) => unquote(text))
          .join(', ')
      : unquote(json),
  toJson: (text) =>
    text
      ? JSON.stringify(
          text
            .split(',')
            .map((part) => part.trim())
            .filter(Boolean),
        )
      : undefined,
};

/**
 * The codec for one string or a list. The empty list is written `[]`, because an empty field has no value at
 * all.
 */
export const ONE_OR_LIST: Codec = {
  toText: (json) => (compactJson(json) === '[]' ? '[]' : LIST.toText(json)),
  toJson: (text) => (text.trim() === '[]' ? '[]' : (text.includes(',') ? LIST : TEXT).toJson(text)),
};

/**
 * The codec for the start of a source. A date needs no `time:` prefix, and is left to the broker to parse.
 */
export const START: Codec = {
  toText: unquote,
  toJson: (text) => TEXT.toJson(/^(?![a-z]+:|\d+$).*\d/.test(text) ? `time:${text}` : text),
};

/**
 * The codec for the name of an object's field. The field keeps its position, even while another field has the
 * same name.
 */
export function nameAt(index: number): Codec {
  return {
    toText: (json) => readFields(json)[index]?.name ?? '',
    toJson: (name, before = '') =>
      objectOf(readFields(before).map((field, at) => (at === index ? { ...field, name } : field))),
  };
}

/**
 * The codec for the main field of an object. The other fields are kept, but an empty input removes the whole
 * object.
 */
export function inObject(name: string, codec: Codec): Codec {
  return {
    toText: (json) => codec.toText(textAt(json, `/${name}`) ?? ''),
    toJson(text, before) {
      const json = codec.toJson(text);
      return json && setAt(before?.startsWith('{') ? before : '{}', `/${name}`, json);
    },
  };
}
