// Prints the offsets of a topic's first partition as a consumer with a rack reads them, until the process is killed.
//
// Arguments: sarama or franz-go, the brokers, the topic, the rack.
//
// With the arguments committed, the brokers, the topic and a count, franz-go instead reads that many committed records
// from the start of all partitions, and exits.
package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	readers := map[string]func([]string, string, string){
		"sarama": readWithSarama, "franz-go": readWithFranz, "committed": readCommitted,
	}
	readers[os.Args[1]](strings.Split(os.Args[2], ","), os.Args[3], os.Args[4])
}

func readWithSarama(brokers []string, topic, rack string) {
	sarama.Logger = log.Default()
	config := sarama.NewConfig()
	config.Version, config.RackID = sarama.V4_0_0_0, rack
	consumer, err := sarama.NewConsumer(brokers, config)
	check(err)
	partition, err := consumer.ConsumePartition(topic, 0, 0)
	check(err)
	for record := range partition.Messages() {
		report(record.Offset, record.Value)
	}
	log.Fatal("sarama has given up the partition")
}

func readWithFranz(brokers []string, topic, rack string) {
	start := map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().At(0)}}
	logger := kgo.WithLogger(kgo.BasicLogger(os.Stderr, kgo.LogLevelInfo, nil))
	client, err := kgo.NewClient(kgo.SeedBrokers(brokers...), kgo.Rack(rack), kgo.ConsumePartitions(start), logger)
	check(err)
	for {
		fetches := client.PollFetches(context.Background())
		check(fetches.Err())
		fetches.EachRecord(func(record *kgo.Record) { report(record.Offset, record.Value) })
	}
}

func readCommitted(brokers []string, topic, count string) {
	left, err := strconv.Atoi(count)
	check(err)
	isolation := kgo.FetchIsolationLevel(kgo.ReadCommitted())
	client, err := kgo.NewClient(kgo.SeedBrokers(brokers...), kgo.ConsumeTopics(topic), isolation)
	check(err)
	for left > 0 {
		fetches := client.PollFetches(context.Background())
		check(fetches.Err())
		fetches.EachRecord(func(it *kgo.Record) { fmt.Printf("Partition:%d\tOffset:%d\n", it.Partition, it.Offset) })
		left -= fetches.NumRecords()
	}
}

// Each value begins with its own offset. The line has the form of Kafka's console consumer.
func report(offset int64, value []byte) {
	if number := int64(binary.BigEndian.Uint64(value)); number != offset {
		log.Fatalf("record %d read at offset %d", number, offset)
	}
	fmt.Printf("Offset:%d\n", offset)
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
