// Sends three records to `orders`, each in an LZ4 frame of another kind, and prints `ok` or the error for each.
// kafkajs leaves LZ4 to its users' codecs. Argument: address.
const { Kafka, CompressionCodecs, CompressionTypes, logLevel } = require('kafkajs');

const MAGIC = '04224d18';
const END_MARK = '00000000';
// The flags, the block size and their checksum; and what follows the only block.
const FRAMES = { linked: ['4040c0', END_MARK], cut: ['604082', ''], independent: ['604082', END_MARK] };

function frame(records, [descriptor, end]) {
  // The highest bit says that the block is stored as it is.
  const length = Buffer.alloc(4);
  length.writeUInt32LE(2 ** 31 + records.length);
  return Buffer.concat([Buffer.from(MAGIC + descriptor, 'hex'), length, records, Buffer.from(end, 'hex')]);
}

async function main() {
  const producer = new Kafka({ brokers: [process.argv[2]], logLevel: logLevel.NOTHING }).producer();
  await producer.connect();
  for (const [key, kind] of Object.entries(FRAMES)) {
    CompressionCodecs[CompressionTypes.LZ4] = () => ({ compress: async (encoder) => frame(encoder.buffer, kind) });
    const sent = producer.send({ topic: 'orders', compression: CompressionTypes.LZ4, messages: [{ key, value: '1' }] });
    console.log(await sent.then(() => 'ok', (error) => error.type));
  }
  await producer.disconnect();
}

main();
