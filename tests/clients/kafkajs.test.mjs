// What applications do with kafkajs: produce, share a group's work, go on after a commit, administer.
import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { after, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import kafkajs from 'kafkajs'

const PARTITIONS = 6
const MS_MAX = 60_000

const { PROTOCOL, CA_FILE, SASL_USER: username, SASL_PASSWORD: password } = process.env
const security = PROTOCOL === 'SASL_SSL' && { ssl: { ca: readFileSync(CA_FILE) }, sasl: { mechanism: 'scram-sha-512', username, password } }
const kafka = new kafkajs.Kafka({ ...security, brokers: process.env.BOOTSTRAP.split(','), logLevel: kafkajs.logLevel.NOTHING })
const admin = kafka.admin()
await admin.connect()
after(() => admin.disconnect())

async function createTopic () {
  const topic = `kafkajs-${randomUUID()}`
  assert.equal(await admin.createTopics({ topics: [{ topic, numPartitions: PARTITIONS }], waitForLeaders: true }), true)
  return topic
}

async function produce (topic, values, options = {}) {
  const producer = kafka.producer({ idempotent: true, createPartitioner: kafkajs.Partitioners.DefaultPartitioner })
  await producer.connect()
  await producer.send({ topic, messages: values.map(value => ({ key: value, value })), acks: -1, ...options })
  await producer.disconnect()
}

// A member of a group, with the values that it read and the partitions that it has.
async function join (topic, groupId) {
  const consumer = kafka.consumer({ groupId, heartbeatInterval: 300, maxWaitTimeInMs: 200 })
  const member = { consumer, values: [], partitions: [] }
  consumer.on(consumer.events.GROUP_JOIN, ({ payload }) => { member.partitions = payload.memberAssignment[topic] ?? [] })
  await consumer.connect()
  await consumer.subscribe({ topics: [topic], fromBeginning: true })
  await consumer.run({ eachMessage: async ({ message }) => { member.values.push(message.value.toString()) } })
  return member
}

async function until (condition, what) {
  const deadline = Date.now() + MS_MAX
  while (!await condition()) {
    assert.ok(Date.now() < deadline, what())
    await sleep(20)
  }
}

test('records come back, plain and compressed', async () => {
  const topic = await createTopic()
  const plain = Array.from({ length: 1000 }, (_, n) => `plain-${n}`)
  const zipped = Array.from({ length: 1000 }, (_, n) => `zipped-${n}`)
  await produce(topic, plain)
  await produce(topic, zipped, { compression: kafkajs.CompressionTypes.GZIP })
  const reader = await join(topic, `reader-${topic}`)
  await until(() => reader.values.length >= 2000, () => `${reader.values.length} records came`)
  assert.deepEqual(reader.values.toSorted(), [...plain, ...zipped].toSorted())
  await reader.consumer.disconnect()
})

test('a group shares its partitions and goes on after its commits', async () => {
  const topic = await createTopic()
  const group = `workers-${topic}`
  const first = await join(topic, group)
  const second = await join(topic, group)
  const shares = () => [first, second].map(member => member.partitions.length)
  await until(() => shares().every(share => share === PARTITIONS / 2), () => `shares: ${shares()}`)
  const written = Array.from({ length: 1000 }, (_, n) => `before-${n}`)
  await produce(topic, written)
  const values = () => [...first.values, ...second.values]
  await until(() => values().length >= written.length, () => `${values().length} records came`)
  assert.deepEqual(values().toSorted(), written.toSorted())
  // A member commits what it has read when it leaves.
  await second.consumer.disconnect()
  await until(() => first.partitions.length === PARTITIONS, () => `left with ${first.partitions}`)
  await first.consumer.disconnect()
  await produce(topic, ['after'])
  const third = await join(topic, group)
  await until(() => third.values.length > 0, () => 'nothing came')
  assert.deepEqual(third.values, ['after'])
  await third.consumer.disconnect()
})

test('topics and groups are administered', async () => {
  const topic = await createTopic()
  assert.equal(await admin.createTopics({ topics: [{ topic }] }), false)
  await admin.createPartitions({ topicPartitions: [{ topic, count: PARTITIONS + 1 }] })
  const resource = { type: kafkajs.ConfigResourceTypes.TOPIC, name: topic }
  const configEntries = [{ name: 'retention.ms', value: '7200000' }]
  await admin.alterConfigs({ resources: [{ ...resource, configEntries }] })
  const described = await admin.describeConfigs({ resources: [{ ...resource, configNames: ['retention.ms'] }] })
  assert.equal(described.resources[0].configEntries[0].configValue, '7200000')
  await produce(topic, ['a', 'b', 'c'])
  const ends = await admin.fetchTopicOffsets(topic)
  assert.equal(ends.length, PARTITIONS + 1)
  assert.equal(ends.reduce((sum, { high }) => sum + Number(high), 0), 3)
  const group = `administered-${topic}`
  await admin.setOffsets({ groupId: group, topic, partitions: [{ partition: 0, offset: '0' }] })
  assert.ok((await admin.listGroups()).groups.some(({ groupId }) => groupId === group))
  const [{ partitions }] = await admin.fetchOffsets({ groupId: group, topics: [topic] })
  assert.equal(partitions.find(({ partition }) => partition === 0).offset, '0')
  await admin.deleteGroups([group])
  await admin.deleteTopics({ topics: [topic] })
  // Another broker may answer, which learns of the deletion a moment later.
  await until(async () => !(await admin.listTopics()).includes(topic), () => 'the topic is still listed')
})

test('only a committed transaction has records and offsets', async () => {
  const topic = await createTopic()
  const groupId = `workers-${topic}`
  const producer = kafka.producer({ transactionalId: topic, maxInFlightRequests: 1, createPartitioner: kafkajs.Partitioners.DefaultPartitioner })
  await producer.connect()
  for (const [value, offset, end] of [['first', '1', 'commit'], ['aborted', '2', 'abort'], ['last', null, 'commit']]) {
    const transaction = await producer.transaction()
    await transaction.send({ topic, messages: [{ partition: 0, value }] })
    if (offset) await transaction.sendOffsets({ consumerGroupId: groupId, topics: [{ topic, partitions: [{ partition: 0, offset }] }] })
    await transaction[end]()
  }
  await producer.disconnect()
  const reader = await join(topic, `reader-${topic}`)
  await until(() => reader.values.includes('last'), () => `${reader.values} came`)
  assert.deepEqual(reader.values, ['first', 'last'])
  await reader.consumer.disconnect()
  const [{ partitions }] = await admin.fetchOffsets({ groupId, topics: [topic] })
  assert.equal(partitions.find(({ partition }) => partition === 0).offset, '1')
})
