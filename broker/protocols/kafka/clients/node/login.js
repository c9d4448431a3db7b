// The steps of a login for kafkajs. ../README.md describes them.
const { readFileSync } = require('node:fs');
const { createInterface } = require('node:readline');
const { Kafka, logLevel } = require('kafkajs');

const [address, authority] = process.argv.slice(2);
let kafka, producer;
let isThrottled = false;

/** @param {{ log: { data?: { clientSideThrottleTime?: number } }, level: number }} entry */
function log(entry) {
  // kafkajs has no event for a throttle, but it logs each response.
  isThrottled ||= entry.log.data?.clientSideThrottleTime > 0;
  if (entry.level <= logLevel.WARN) console.error(entry.log);
}

/** @type {Record<string, (...words: string[]) => Promise<string>>} */
const steps = {
  async connect(mechanism, username, password) {
    await producer?.disconnect();
    kafka = new Kafka({
      brokers: [address],
      ssl: { ca: readFileSync(authority) },
      sasl: { mechanism, username, password, oauthBearerProvider: async () => ({ value: password }) },
      connectionTimeout: 60_000,
      authenticationTimeout: 60_000,
      logLevel: logLevel.DEBUG,
      logCreator: () => log,
    });
    producer = kafka.producer();
    await producer.connect();
    return 'ok';
  },
  async send(topic, value) {
    await producer.send({ topic, messages: [{ value }] });
    return 'ok';
  },
  async read(topic) {
    const consumer = kafka.consumer({ groupId: topic, maxWaitTimeInMs: 100 });
    await consumer.connect();
    await consumer.subscribe({ topic, fromBeginning: true });
    const value = await new Promise((resolve) => consumer.run({ eachMessage: async ({ message }) => resolve(message.value) }));
    await consumer.disconnect();
    return String(value);
  },
  throttled: async () => String(isThrottled),
};

async function main() {
  for await (const line of createInterface(process.stdin)) {
    const [step, ...words] = line.split(' ');
    console.log(await steps[step](...words).catch((error) => `error ${error.message}`));
  }
}

main();
