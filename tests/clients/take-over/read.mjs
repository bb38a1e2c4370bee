// Prints committed records from the start of a topic. Arguments: the client, the brokers, the topic, the group, a count.
const [client, brokerList, topic, groupId, count] = process.argv.slice(2)
const brokers = brokerList.split(',')
const lines = []

function report (partition, offset, value) {
  if (lines.push(`Partition:${partition}\tOffset:${offset}\t${value}\n`) === Number(count)) {
    process.stdout.write(lines.join(''), () => process.exit())
  }
}

if (client === 'kafkajs') {
  const { Kafka, logLevel } = (await import('kafkajs')).default
  const consumer = new Kafka({ brokers, logLevel: logLevel.ERROR }).consumer({ groupId, readUncommitted: false })
  await consumer.subscribe({ topic, fromBeginning: true })
  await consumer.run({ eachMessage: async ({ partition, message }) => report(partition, message.offset, message.value) })
} else {
  const { Consumer, FetchIsolationLevels } = await import('@platformatic/kafka')
  const consumer = new Consumer({ clientId: client, bootstrapBrokers: brokers, groupId })
  const options = { topics: [topic], mode: 'earliest', isolationLevel: FetchIsolationLevels.READ_COMMITTED }
  for await (const { partition, offset, value } of await consumer.consume(options)) report(partition, offset, value)
}
