// Reads the text of a user's file, which may be compressed with gzip, and may be UTF-16. Not here: what the
// text means.

/** How many bytes at the start of a file must not be zero, unless its encoding is known. */
const START_BYTES = 256;

/**
 * Yields the text in pieces, without a byte order mark. Each piece comes with the number of file bytes read
 * so far.
 */
export async function* readPieces(
  file: Blob,
  encoding?: string,
): AsyncGenerator<[text: string, bytes: number]> {
  let bytes = 0;
  const counter = new TransformStream<Uint8Array<ArrayBuffer>, Uint8Array<ArrayBuffer>>({
    transform(chunk, output) {
      bytes += chunk.length;
      output.enqueue(chunk);
    },
  });
  const [first, second] = new Uint8Array(await file.slice(0, 2).arrayBuffer());
  const stored = file.stream().pipeThrough(counter);
  const isPacked = first === 0x1f && second === 0x8b;
  const reader = (isPacked ? stored.pipeThrough(new DecompressionStream('gzip')) : stored).getReader();
  let decoder: TextDecoder | undefined;
  let hasZeroByte = false;
  try {
    for (let read = await reader.read(); !read.done; read = await reader.read()) {
      const known = decoder?.encoding ?? markedEncoding(read.value) ?? encoding;
      // ASCII in UTF-16 is valid UTF-8, so the decoder would accept it.
      hasZeroByte = !known && read.value.subarray(0, START_BYTES).includes(0);
      if (hasZeroByte) break;
      decoder ??= new TextDecoder(known, { fatal: true });
      yield [decoder.decode(read.value, { stream: true }), bytes];
    }
    decoder?.decode();
  } catch (cause) {
    const kind = `${isPacked ? 'gzip of ' : ''}${(decoder?.encoding ?? encoding ?? 'utf-8').toUpperCase()}`;
    throw new Error(`The file cannot be read as ${kind} text.`, { cause });
  } finally {
    // A stream that has failed rejects this with the same error.
    reader.cancel().catch(() => undefined);
  }
  if (hasZeroByte) {
    throw new Error(
      'The file has a zero byte, like UTF-16 without a byte order mark. Save it as UTF-8, or name its encoding.',
    );
  }
}

/** The whole text, or its start if it has more than about `charactersMax` characters. */
export async function readText(file: Blob, encoding?: string, charactersMax = Infinity): Promise<string> {
  let text = '';
  for await (const [piece] of readPieces(file, encoding)) {
    text += piece;
    if (text.length > charactersMax) break;
  }
  return text;
}

/** The encoding that a byte order mark names. */
function markedEncoding([a, b, c]: Uint8Array): string | undefined {
  if (a === 0xef && b === 0xbb && c === 0xbf) return 'utf-8';
  if (a === 0xff && b === 0xfe) return 'utf-16le';
  if (a === 0xfe && b === 0xff) return 'utf-16be';
  return undefined;
}
