// What applications do with @platformatic/kafka: produce, share a group's work, go on after a commit, administer.
import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { after, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { Admin, Consumer, ListOffsetTimestamps, Producer, stringDeserializers, stringSerializers } from '@platformatic/kafka'

const PARTITIONS = 6
const MS_MAX = 60_000
const TOPIC = 2

const { PROTOCOL, CA_FILE, SASL_USER: username, SASL_PASSWORD: password } = process.env
const security = PROTOCOL === 'SASL_SSL' && { tls: { ca: readFileSync(CA_FILE) }, sasl: { mechanism: 'SCRAM-SHA-256', username, password } }
const base = { ...security, clientId: 'tests', bootstrapBrokers: process.env.BOOTSTRAP.split(',') }
const admin = new Admin(base)
after(() => admin.close())

async function createTopic () {
  const topic = `platformatic-${randomUUID()}`
  await admin.createTopics({ topics: [topic], partitions: PARTITIONS, replicas: 1 })
  return topic
}

async function produce (topic, values, options = {}) {
  const producer = new Producer({ ...base, idempotent: true, serializers: stringSerializers, ...options })
  await producer.send({ messages: values.map(value => ({ topic, key: value, value })) })
  await producer.close()
}

// A member of a group, with the values that it read.
async function join (topic, groupId, groupProtocol = 'classic') {
  const consumer = new Consumer({ ...base, groupId, groupProtocol, deserializers: stringDeserializers, maxWaitTime: 200 })
  const member = { consumer, values: [] }
  const options = { topics: [topic], mode: 'committed', fallbackMode: 'earliest', autocommit: 100 }
  const timing = groupProtocol === 'classic' && { sessionTimeout: 10_000, heartbeatInterval: 300 }
  member.stream = await consumer.consume({ ...options, ...timing })
  member.stream.on('data', ({ value }) => member.values.push(value))
  member.stream.on('error', error => { member.error = error })
  return member
}

const share = ({ consumer }) => consumer.assignments?.flatMap(({ partitions }) => partitions).length

async function leave ({ stream, consumer, error }) {
  assert.equal(error, undefined)
  await stream.close()
  await consumer.close(true)
}

async function until (condition, what) {
  const deadline = Date.now() + MS_MAX
  while (!await condition()) {
    assert.ok(Date.now() < deadline, what())
    await sleep(20)
  }
}

test('records come back with every codec', async () => {
  const topic = await createTopic()
  const written = []
  for (const compression of ['none', 'gzip', 'snappy', 'lz4']) {
    const values = Array.from({ length: 500 }, (_, n) => `${compression}-${n}`)
    await produce(topic, values, { compression })
    written.push(...values)
  }
  const reader = await join(topic, `reader-${topic}`)
  await until(() => reader.values.length >= written.length, () => `${reader.values.length} records came`)
  assert.deepEqual(reader.values.toSorted(), written.toSorted())
  await leave(reader)
})

async function shareAndGoOn (protocol) {
  const topic = await createTopic()
  const group = `workers-${topic}`
  const first = await join(topic, group, protocol)
  const second = await join(topic, group, protocol)
  const both = [first, second]
  await until(() => both.every(member => share(member) === PARTITIONS / 2), () => `shares: ${both.map(share)}`)
  // A fetch from before the rebalance may still deliver another member's records. These records end such fetches.
  await produce(topic, Array.from({ length: 100 }, (_, n) => `probe-${n}`))
  const areProbed = () => both.every(member => member.values.length > 0) && new Set(both.flatMap(member => member.values)).size === 100
  await until(areProbed, () => 'the probes have not come')
  const written = Array.from({ length: 1000 }, (_, n) => `before-${n}`)
  await produce(topic, written)
  const values = () => both.flatMap(member => member.values).filter(value => value.startsWith('before'))
  await until(() => values().length >= written.length, () => `${values().length} records came`)
  assert.deepEqual(values().toSorted(), written.toSorted())
  // After a rebalance this client goes back to the committed offsets, and a commit during one may be refused.
  const topics = [{ topic, partitions: Array.from({ length: PARTITIONS }, (_, partition) => partition) }]
  const committed = async () => (await first.consumer.listCommittedOffsets({ topics })).get(topic).reduce((sum, offset) => sum + offset)
  await until(async () => await committed() === 1100n, () => 'not all offsets are committed')
  await leave(second)
  await until(() => share(first) === PARTITIONS, () => `left with ${share(first)}`)
  await leave(first)
  await produce(topic, ['after'])
  const third = await join(topic, group, protocol)
  await until(() => third.values.length > 0, () => 'nothing came')
  assert.deepEqual(third.values, ['after'])
  await leave(third)
}

for (const protocol of ['classic', 'consumer']) {
  test(`a ${protocol} group shares its partitions and goes on after its commits`, () => shareAndGoOn(protocol))
}

test('topics and groups are administered', async () => {
  const topic = await createTopic()
  await assert.rejects(admin.createTopics({ topics: [topic], partitions: 1, replicas: 1 }))
  await admin.createPartitions({ topics: [{ name: topic, count: PARTITIONS + 1, assignments: null }] })
  const configs = [{ name: 'retention.ms', value: '7200000', configOperation: 0 }]
  await admin.incrementalAlterConfigs({ resources: [{ resourceType: TOPIC, resourceName: topic, configs }] })
  const resources = [{ resourceType: TOPIC, resourceName: topic, configurationKeys: ['retention.ms'] }]
  const [described] = await admin.describeConfigs({ resources })
  assert.equal(described.configs[0].value, '7200000')
  await produce(topic, ['a', 'b', 'c'])
  const indexes = Array.from({ length: PARTITIONS + 1 }, (_, partitionIndex) => partitionIndex)
  const partitions = indexes.map(partitionIndex => ({ partitionIndex, timestamp: ListOffsetTimestamps.LATEST }))
  const [listed] = await admin.listOffsets({ topics: [{ name: topic, partitions }] })
  assert.equal(listed.partitions.reduce((sum, { offset }) => sum + Number(offset), 0), 3)
  const group = `administered-${topic}`
  const member = await join(topic, group)
  await until(() => member.values.length === 3, () => `${member.values.length} records came`)
  assert.ok((await admin.listGroups()).has(group))
  await leave(member)
  await admin.deleteGroups({ groups: [group] })
  await admin.deleteTopics({ topics: [topic] })
  // Another broker may answer, which learns of the deletion a moment later.
  await until(async () => !(await admin.listTopics()).includes(topic), () => 'the topic is still listed')
})

test('only a committed transaction has records', async () => {
  const topic = await createTopic()
  const producer = new Producer({ ...base, idempotent: true, transactionalId: topic, serializers: stringSerializers })
  for (const [value, end] of [['first', 'commit'], ['aborted', 'abort'], ['last', 'commit']]) {
    const transaction = await producer.beginTransaction()
    await transaction.send({ messages: [{ topic, partition: 0, value }] })
    await transaction[end]()
  }
  await producer.close()
  const reader = await join(topic, `reader-${topic}`)
  await until(() => reader.values.includes('last'), () => `${reader.values} came`)
  assert.deepEqual(reader.values, ['first', 'last'])
  await leave(reader)
})
