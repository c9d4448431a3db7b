// Gives QuickJS a limit for its stack, so that a recursion that is too deep is a RangeError with a line, and no trap.
//
// QuickJS compares the stack pointer with the field `stack_limit` of its runtime at each call. For WASI, it always sets that field to 0.
// But a built component contains the memory of a started runtime. So one more data segment can set the field.

const STACK_TOP = 1 << 20;
// Enough for about 1,400 calls of a script. The host's own stack (`WASM_STACK_BYTES`) must last longer.
const STACK_BYTES = 416 << 10;
const HEAD_BYTES = 8;
const [CORE_MODULE, COMPONENT, DATA] = [1, 4, 11];
const [I32_CONST, END] = [0x41, 0x0b];
const TAG_UNINITIALIZED = 4;

/**
 * @param {Uint8Array} component as componentize-qjs builds it
 * @returns {Buffer}
 */
export function withStackLimit(component) {
  // The first core module has the memory.
  return withSection(Buffer.from(component), COMPONENT, (inner) =>
    withSection(inner, CORE_MODULE, (module) => withSection(module, DATA, withLimitSegment)));
}

/**
 * Changes the first section of a kind.
 * @param {Buffer} bytes a component or a core module
 * @param {number} id
 * @param {(content: Buffer) => Buffer} change
 */
function withSection(bytes, id, change) {
  for (let at = HEAD_BYTES; at < bytes.length; ) {
    const [length, start] = readNumber(bytes, at + 1);
    if (bytes[at] === id) {
      const content = change(bytes.subarray(start, start + length));
      return Buffer.concat([bytes.subarray(0, at + 1), numberBytes(content.length), content, bytes.subarray(start + length)]);
    }
    at = start + length;
  }
  throw new Error(`the interpreter has no section ${id}`);
}

/** @param {Buffer} data a data section whose segments have constant addresses */
function withLimitSegment(data) {
  const [count, first] = readNumber(data, 0);
  const memory = Buffer.alloc(8 * STACK_TOP);
  for (let at = first; at < data.length; ) {
    const [address, end] = readNumber(data, at + 2);
    const [length, start] = readNumber(data, end + 1);
    at = start + length;
    data.copy(memory, address, start, at);
  }
  const limit = Buffer.alloc(4);
  limit.writeUInt32LE(STACK_TOP - STACK_BYTES);
  const segment = [Buffer.of(0, I32_CONST), numberBytes(findLimit(memory)), Buffer.of(END, limit.length), limit];
  return Buffer.concat([numberBytes(count + 1), data.subarray(first), ...segment]);
}

/**
 * Finds the field by its neighbours: `stack_size`, `stack_top`, `stack_limit`, and `current_exception`, which is aligned to 8 bytes.
 * @param {Buffer} memory
 */
function findLimit(memory) {
  const found = [];
  for (let at = STACK_TOP; at + 16 <= memory.length; at += 4) {
    const top = memory.readUInt32LE(at - 4);
    if (top > STACK_TOP || top < STACK_TOP - 4096 || memory.readUInt32LE(at - 8) !== 0 || memory.readUInt32LE(at) !== 0) continue;
    if (memory.readUInt32LE((at & ~7) + 12) === TAG_UNINITIALIZED) found.push(at);
  }
  if (found.length !== 1) throw new Error(`${found.length} places look like stack_limit: compare stack.js with JSRuntime in quickjs.c`);
  return found[0];
}

/**
 * Reads a positive number in LEB128, and returns it with the place after it.
 * @param {Buffer} bytes
 * @param {number} at
 */
function readNumber(bytes, at) {
  let number = 0;
  for (let unit = 1; ; unit *= 128) {
    number += (bytes[at] & 0x7f) * unit;
    if (bytes[at++] < 0x80) return [number, at];
  }
}

/**
 * Five bytes of LEB128 are the same for signed and unsigned numbers below 2^31.
 * @param {number} number
 */
function numberBytes(number) {
  return Buffer.from([0, 7, 14, 21, 28].map((shift) => ((number >> shift) & 0x7f) | (shift < 28 ? 0x80 : 0)));
}
