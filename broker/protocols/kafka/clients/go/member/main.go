// A member of the classic group `billing`. ../../README.md describes the arguments.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	balancers := map[string]kgo.GroupBalancer{"sticky": kgo.StickyBalancer(), "cooperative-sticky": kgo.CooperativeStickyBalancer()}
	session, err := time.ParseDuration(os.Args[3] + "ms")
	if err != nil {
		log.Fatal(err)
	}
	options := []kgo.Opt{
		kgo.SeedBrokers(os.Args[1]),
		kgo.ConsumerGroup("billing"),
		kgo.ConsumeTopics("orders"),
		kgo.Balancers(balancers[os.Args[2]]),
		kgo.SessionTimeout(session),
		kgo.RebalanceTimeout(30 * time.Second),
		kgo.HeartbeatInterval(500 * time.Millisecond),
		kgo.OnPartitionsAssigned(reportAll("assigned")),
		kgo.OnPartitionsRevoked(reportAll("revoked")),
		kgo.OnPartitionsLost(reportAll("lost")),
	}
	if len(os.Args) > 4 {
		options = append(options, kgo.InstanceID(os.Args[4]))
	}
	client, err := kgo.NewClient(options...)
	if err != nil {
		log.Fatal(err)
	}
	for {
		fetches := client.PollFetches(context.Background())
		for _, failure := range fetches.Errors() {
			log.Print("fetch failed: ", failure)
		}
		fetches.EachRecord(func(record *kgo.Record) { report("read", record.Partition) })
	}
}

func reportAll(event string) func(context.Context, *kgo.Client, map[string][]int32) {
	return func(_ context.Context, _ *kgo.Client, partitions map[string][]int32) {
		for _, partition := range partitions["orders"] {
			report(event, partition)
		}
	}
}

func report(event string, partition int32) {
	fmt.Println(time.Now().UnixMilli(), event, partition)
}
