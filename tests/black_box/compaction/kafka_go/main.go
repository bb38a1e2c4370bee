// Prints the offsets of a topic's first partition as kafka-go reads them, up to the record with the key "end".
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/segmentio/kafka-go"
)

func main() {
	reader := kafka.NewReader(kafka.ReaderConfig{Brokers: []string{os.Args[1]}, Topic: os.Args[2]})
	for key := ""; key != "end"; {
		record, err := reader.ReadMessage(context.Background())
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(record.Offset)
		key = string(record.Key)
	}
}
