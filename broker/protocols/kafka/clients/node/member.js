// A member of the classic group `billing`. ../README.md describes the arguments. KafkaJS has one protocol, and no static members.
const { Kafka } = require('kafkajs');

const [address, , sessionMs] = process.argv.slice(2);
const kafka = new Kafka({
  brokers: [address],
  connectionTimeout: 60_000,
  logCreator: () => (entry) => console.error(entry.log),
});
/** @type {number[]} */
let owned = [];

/**
 * @param {string} event
 * @param {number} partition
 */
function report(event, partition) {
  console.log(`${Date.now()} ${event} ${partition}`);
}

/** @param {'revoked' | 'lost'} event */
function release(event) {
  for (const partition of owned) report(event, partition);
  owned = [];
}

async function main() {
  const consumer = kafka.consumer({
    groupId: 'billing',
    sessionTimeout: Number(sessionMs),
    heartbeatInterval: 500,
    maxWaitTimeInMs: 500,
  });
  consumer.on(consumer.events.REBALANCING, () => release('revoked'));
  consumer.on(consumer.events.GROUP_JOIN, ({ payload }) => {
    release('lost');
    owned = payload.memberAssignment.orders ?? [];
    for (const partition of owned) report('assigned', partition);
  });
  await consumer.connect();
  await consumer.subscribe({ topic: 'orders', fromBeginning: true });
  await consumer.run({ eachMessage: async ({ partition }) => report('read', partition) });
}

main();
