// Prints committed records of a topic. Arguments: the client, the brokers, the topic, the group, a count.
//
// franz-go resumes at the group's offsets, and commits them with leader epochs. sarama reads from the start.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	brokers, topic, group := strings.Split(os.Args[2], ","), os.Args[3], os.Args[4]
	count, err := strconv.Atoi(os.Args[5])
	check(err)
	if os.Args[1] == "sarama" {
		readWithSarama(brokers, topic, count)
	} else {
		readWithFranz(brokers, topic, group, count)
	}
}

func readWithSarama(brokers []string, topic string, count int) {
	config := sarama.NewConfig()
	config.Version, config.Consumer.IsolationLevel = sarama.V4_0_0_0, sarama.ReadCommitted
	consumer, err := sarama.NewConsumer(brokers, config)
	check(err)
	partitions, err := consumer.Partitions(topic)
	check(err)
	records := make(chan *sarama.ConsumerMessage)
	for _, index := range partitions {
		partition, err := consumer.ConsumePartition(topic, index, sarama.OffsetOldest)
		check(err)
		go func() {
			for record := range partition.Messages() {
				records <- record
			}
		}()
	}
	for range count {
		record := <-records
		report(record.Partition, record.Offset, record.Value)
	}
}

func readWithFranz(brokers []string, topic, group string, count int) {
	client, err := kgo.NewClient(kgo.SeedBrokers(brokers...), kgo.ConsumeTopics(topic), kgo.ConsumerGroup(group),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.DisableAutoCommit())
	check(err)
	defer client.Close()
	for count > 0 {
		// A leader epoch that went back would show here as an error about lost data.
		fetches := client.PollRecords(context.Background(), count)
		check(fetches.Err())
		fetches.EachRecord(func(record *kgo.Record) { report(record.Partition, record.Offset, record.Value) })
		count -= fetches.NumRecords()
	}
	check(client.CommitUncommittedOffsets(context.Background()))
}

func report(partition int32, offset int64, value []byte) {
	fmt.Printf("Partition:%d\tOffset:%d\t%s\n", partition, offset, value)
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
