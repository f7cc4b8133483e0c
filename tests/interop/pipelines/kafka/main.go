// A Kafka broker in memory, which prints the number of records in the topic of logs whenever it grows.
//
// Usage: kafka PORT
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
)

const topic = "otlp_logs"

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	broker := must(kfake.NewCluster(kfake.Ports(must(strconv.Atoi(os.Args[1]))), kfake.SeedTopics(1, topic)))
	consumer := must(kgo.NewClient(kgo.SeedBrokers(broker.ListenAddrs()...), kgo.ConsumeTopics(topic)))
	for records := 0; ; records += consumer.PollFetches(context.Background()).NumRecords() {
		fmt.Println(records)
	}
}
