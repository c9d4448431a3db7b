// The programs for kafkajs. ../README.md describes the commands.
const { createInterface } = require('node:readline');
const { Kafka, CompressionTypes } = require('kafkajs');

const [address, command, ...rest] = process.argv.slice(2);
const kafka = new Kafka({
  brokers: [address],
  connectionTimeout: 60_000,
  logCreator: () => (entry) => console.error(entry.log),
});

async function produce() {
  const messages = [];
  for await (const line of createInterface(process.stdin)) {
    const [key, value] = line.split(' ');
    messages.push({ key, value, headers: { source: 'shop' } });
  }
  const producer = kafka.producer();
  await producer.connect();
  await producer.send({ topic: 'orders', messages, compression: CompressionTypes.GZIP });
  await producer.disconnect();
}

async function consume(count, _protocol, sessionMs) {
  const consumer = kafka.consumer({ groupId: 'billing', sessionTimeout: Number(sessionMs), maxWaitTimeInMs: 500 });
  await consumer.connect();
  await consumer.subscribe({ topic: 'orders', fromBeginning: true });
  let left = Number(count);
  // The next fetch starts after the offsets are committed.
  const finished = new Promise((resolve) => consumer.on(consumer.events.FETCH_START, () => left <= 0 && resolve()));
  await consumer.run({
    eachMessage: async ({ message }) => {
      console.log(`${message.key} ${message.value}`);
      left -= 1;
    },
  });
  await finished;
  await consumer.disconnect();
}

async function transact() {
  let producer, transaction;
  const steps = {
    init: (timeoutMs) => {
      const transactionTimeout = Number(timeoutMs);
      producer = kafka.producer({ transactionalId: 'shop', idempotent: true, maxInFlightRequests: 1, transactionTimeout });
      return producer.connect();
    },
    begin: async () => (transaction = await producer.transaction()),
    send: (key, value) => transaction.send({ topic: 'orders', messages: [{ key, value }] }),
    offset: (offset) =>
      transaction.sendOffsets({ consumerGroupId: 'billing', topics: [{ topic: 'orders', partitions: [{ partition: 0, offset }] }] }),
    commit: () => transaction.commit(),
    abort: () => transaction.abort(),
  };
  for await (const line of createInterface(process.stdin)) {
    const [step, ...words] = line.split(' ');
    try {
      await steps[step](...words);
      console.log('ok');
    } catch (error) {
      console.log('error', error.type, error.message);
    }
  }
}

({ produce, consume, transact })[command](...rest);
