// Stores a script, and puts it to use: in a new processor, or as the partitioner of a topic or the assignor of a group.

import { api, ApiError, rawBody, unwrap } from '../../../api/client';
import { ifFound } from '../../../api/reads';
import { readTopic } from '../../../api/topics';
import { href } from '../../../links';
import { setAt } from '../../../records/edit';
import { putProcessor, readProcessor } from '../../processors/requests';
import { newDocument, sendDocument, writtenTopics } from './documents';
import { runScript, type ScriptInputs } from './runs';

/** The broker's limit on the outputs of one module in a processor. */
const OUTPUTS_MAX = 8;

/**
 * Whether a read finds its object. Returns false if the read is denied, which leaves the decision about the
 * change to the broker.
 */
async function exists(read: Promise<unknown>): Promise<boolean> {
  try {
    return (await ifFound(read)) !== undefined;
  } catch (error) {
    if (ApiError.from(error).isDenied) return false;
    throw error;
  }
}

function hasModule(module: string): Promise<boolean> {
  return exists(unwrap(api.GET('/v1/modules/{module}', { params: { path: { module } } })));
}

export function describeTaken(what: string, name: string): string {
  return `The ${what} ${name} exists. Choose another name.`;
}

/**
 * Applies the changes of one editor. It remembers what it has created, so the user can try again after a
 * later step has failed.
 */
export class Publisher {
  readonly #modules = new Set<string>();
  readonly #topics = new Set<string>();

  /** `edited` is the module whose script the editor has opened. */
  constructor(edited?: string) {
    if (edited) this.#modules.add(edited);
  }

  async isTaken(module: string): Promise<boolean> {
    return !this.#modules.has(module) && (await hasModule(module));
  }

  /** Uploads a script, and returns the number of its version. */
  async upload(module: string, script: string, activate: boolean): Promise<number> {
    if (await this.isTaken(module)) throw new ApiError(describeTaken('module', module));
    const params = { path: { module }, query: { activate } };
    const put = await unwrap(
      api.PUT('/v1/modules/{module}', { params, ...rawBody(script, 'text/javascript') }),
    );
    this.#modules.add(module);
    return put.version;
  }

  /** Puts the script to use, and returns the address of the page that shows that use. */
  async use(name: string, inputs: ScriptInputs): Promise<string> {
    const { world, script, topic, group, config } = inputs;
    if (world !== 'partitioner' && world !== 'assignor') return this.#createProcessor(name, inputs);
    await this.upload(name, script, true);
    if (world === 'assignor') {
      const body = setAt(JSON.stringify({ assignor: `module:${name}` }), '/assignor_config', config);
      await unwrap(api.PUT('/v1/groups/{group}/assignor', { params: { path: { group } }, ...rawBody(body) }));
      return href('groups', group);
    }
    const settings = JSON.stringify({ config: { partitioner: `module:${name}` } });
    const body = setAt(settings, '/config/partitioner.config', config);
    await unwrap(api.PATCH('/v1/topics/{topic}', { params: { path: { topic } }, ...rawBody(body) }));
    return href('topics', topic, { tab: 'partitions' });
  }

  async #createProcessor(name: string, shown: ScriptInputs): Promise<string> {
    // The dry run that the editor shows may be that of an earlier text.
    const { outputs } = await runScript(name, { ...shown, outputs: [] });
    const inputs = { ...shown, outputs };
    const written = writtenTopics(name, inputs);
    const count = Object.keys(written.outputs).length;
    if (count > OUTPUTS_MAX)
      throw new ApiError(`The script names ${count} outputs, but a processor has at most ${OUTPUTS_MAX}.`);
    const missing = written.topics.filter((topic) => !this.#topics.has(topic));
    if (await exists(readProcessor(name))) throw new ApiError(describeTaken('processor', name));
    for (const topic of missing)
      if (await exists(readTopic(topic))) throw new ApiError(describeTaken('topic', topic));
    const { partition_count: partitions } = await readTopic(inputs.topic);
    await this.upload(name, inputs.script, true);
    for (const topic of missing) {
      await unwrap(api.POST('/v1/topics', { body: { name: topic, partitions } }));
      this.#topics.add(topic);
    }
    await sendDocument(newDocument(name, inputs), (document) => putProcessor(name, document));
    return href('processors', name);
  }
}
