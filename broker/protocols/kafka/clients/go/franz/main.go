// The programs for franz-go. ../../README.md describes the commands.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

var protocols = map[string]kgo.Opt{"classic": kgo.Balancers(kgo.CooperativeStickyBalancer())}

func main() {
	if address := os.Args[1]; os.Args[2] == "produce" {
		produce(address)
	} else {
		consume(address, number(os.Args[3]), os.Args[4], time.Duration(number(os.Args[5]))*time.Millisecond)
	}
}

func produce(address string) {
	client, err := kgo.NewClient(
		kgo.SeedBrokers(address),
		kgo.RequiredAcks(kgo.AllISRAcks()),
		kgo.ProducerBatchCompression(kgo.SnappyCompression()),
	)
	check(err)
	defer client.Close()
	var records []*kgo.Record
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		key, value, _ := strings.Cut(lines.Text(), " ")
		headers := []kgo.RecordHeader{{Key: "source", Value: []byte("shop")}}
		records = append(records, &kgo.Record{Topic: "orders", Key: []byte(key), Value: []byte(value), Headers: headers})
	}
	check(client.ProduceSync(context.Background(), records...).FirstErr())
}

func consume(address string, count int, protocol string, session time.Duration) {
	client, err := kgo.NewClient(
		kgo.SeedBrokers(address),
		kgo.ConsumerGroup("billing"),
		kgo.ConsumeTopics("orders"),
		kgo.SessionTimeout(session),
		kgo.DisableAutoCommit(),
		kgo.BlockRebalanceOnPoll(),
		protocols[protocol],
	)
	check(err)
	defer client.Close()
	for count > 0 {
		fetches := client.PollRecords(context.Background(), count)
		for _, failure := range fetches.Errors() {
			log.Print("fetch failed: ", failure)
		}
		for _, record := range fetches.Records() {
			fmt.Printf("%s %s\n", record.Key, record.Value)
			count--
		}
		if err := client.CommitUncommittedOffsets(context.Background()); err != nil {
			log.Print("commit failed: ", err)
		}
		client.AllowRebalance()
	}
}

func number(text string) int {
	value, err := strconv.Atoi(text)
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
