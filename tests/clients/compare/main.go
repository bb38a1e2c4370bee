// The franz-go patterns of `cargo xtask compare`. tools/clients/src/compare/program.rs describes the input and output.
package main

import (
	"context"
	"fmt"
	"log"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

type run struct {
	bootstrap, group string
	records, handled int
	first, last      time.Time
}

var patterns = map[string]func(*run, context.Context){
	"copy":            (*run).copyAtLeastOnce,
	"round-trips":     (*run).awaitEachRecord,
	"share-confirmed": (*run).confirmEachPoll,
}

func main() {
	for {
		var pattern string
		var r run
		if _, err := fmt.Scanln(&pattern, &r.bootstrap, &r.group, &r.records); err != nil {
			return
		}
		patterns[pattern](&r, context.Background())
		fmt.Println(r.handled, r.last.Sub(r.first).Milliseconds())
	}
}

func (r *run) copyAtLeastOnce(ctx context.Context) {
	client := r.client(kgo.ConsumerGroup(r.group), kgo.DisableAutoCommit())
	defer client.Close()
	for r.handled < r.records {
		var copies []*kgo.Record
		for _, record := range poll(ctx, client) {
			copies = append(copies, kgo.KeySliceRecord(record.Key, record.Value))
		}
		check(client.ProduceSync(ctx, copies...).FirstErr())
		check(client.CommitUncommittedOffsets(ctx))
		r.note(len(copies))
	}
}

// awaitEachRecord sends a record when the previous one has reached the consumer, as a caller that needs a reply does.
func (r *run) awaitEachRecord(ctx context.Context) {
	client := r.client(kgo.ConsumeTopics(r.group + "-out"))
	defer client.Close()
	for r.handled < r.records {
		check(client.ProduceSync(ctx, kgo.KeyStringRecord(strconv.Itoa(r.handled), "request")).FirstErr())
		r.note(len(poll(ctx, client)))
	}
}

func (r *run) confirmEachPoll(ctx context.Context) {
	onAnswer := func(_ *kgo.Client, results kgo.ShareAckResults) { check(results.Error()) }
	client := r.client(kgo.ShareGroup(r.group), kgo.ShareAckCallback(onAnswer))
	defer client.Close()
	for r.handled < r.records {
		jobs := poll(ctx, client)
		client.MarkAcks(kgo.AckAccept, jobs...)
		check(client.FlushAcks(ctx))
		r.note(len(jobs))
	}
}

func (r *run) client(own ...kgo.Opt) *kgo.Client {
	common := []kgo.Opt{
		kgo.SeedBrokers(r.bootstrap),
		kgo.ConsumeTopics(r.group + "-in"),
		kgo.DefaultProduceTopic(r.group + "-out"),
	}
	client, err := kgo.NewClient(append(common, own...)...)
	check(err)
	return client
}

func (r *run) note(count int) {
	r.last = time.Now()
	if r.handled == 0 {
		r.first = r.last
	}
	r.handled += count
}

func poll(ctx context.Context, client *kgo.Client) []*kgo.Record {
	fetches := client.PollRecords(ctx, 500)
	check(fetches.Err())
	return fetches.Records()
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
