// A subject of the schema registry: its requests, and the words for its types and levels of compatibility.

import { api, unwrap, type Schemas } from '../../../api/client';

export type Version = Schemas['SubjectSchema'];
export type SchemaType = keyof typeof TYPES;

export interface Subject {
  name: string;
  /** All versions, oldest first, including soft-deleted ones. */
  versions: Version[];
  /** The last version that is not deleted. */
  latest?: Version;
  level: string;
  isLenient: boolean;
}

export interface Draft {
  type: SchemaType;
  text: string;
  references: Schemas['SchemaLink'][];
}

export const TYPES = { AVRO: 'Avro', PROTOBUF: 'Protobuf', JSON: 'JSON Schema' };

export const EXAMPLES: Record<SchemaType, string> = {
  AVRO: '{\n  "type": "record",\n  "name": "Event",\n  "fields": [\n    {"name": "id", "type": "string"}\n  ]\n}',
  PROTOBUF: 'syntax = "proto3";\n\nmessage Event {\n  string id = 1;\n}',
  JSON: '{\n  "type": "object",\n  "properties": {\n    "id": {"type": "string"}\n  }\n}',
};

export const LEVELS: Record<string, string> = {
  BACKWARD: 'A new version must read the records of the latest version.',
  BACKWARD_TRANSITIVE: 'A new version must read the records of all versions.',
  FORWARD: 'The latest version must read the records of a new version.',
  FORWARD_TRANSITIVE: 'All versions must read the records of a new version.',
  FULL: 'A new version and the latest version must read the records of each other.',
  FULL_TRANSITIVE: 'A new version and all versions must read the records of each other.',
  NONE: 'Any schema can be a new version.',
};

export function typeOf({ schemaType = 'AVRO' }: Schemas['SchemaContent']): SchemaType {
  return schemaType as SchemaType;
}

/** Reads a subject. One that does not exist has no versions. */
export async function readSubject(name: string): Promise<Subject> {
  const [schemas, config] = await Promise.all([
    unwrap(api.GET('/schemas', { params: { query: { subjectPrefix: name, deleted: true } } })),
    unwrap(
      api.GET('/config/{subject}', { params: { path: { subject: name }, query: { defaultToGlobal: true } } }),
    ),
  ]);
  const versions = schemas.filter(({ subject }) => subject === name);
  return {
    name,
    versions,
    latest: versions.findLast(({ deleted }) => !deleted),
    level: config.compatibilityLevel ?? 'BACKWARD',
    isLenient: config.compatibilityPolicy === 'LENIENT',
  };
}

export function dryRun(subject: string, { type, text, references }: Draft) {
  const body = { schema: text, schema_type: type, references };
  return unwrap(api.POST('/v1/subjects/{subject}/dry-run', { params: { path: { subject } }, body }));
}

export function register(subject: string, { type, text, references }: Draft) {
  const body = { schema: text, schemaType: type, references };
  return unwrap(api.POST('/subjects/{subject}/versions', { params: { path: { subject } }, body }));
}
