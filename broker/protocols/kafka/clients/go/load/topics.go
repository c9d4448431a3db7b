// Topics that outlive a run of this program: for Kafka's perf tools, and for reads of older data.

package main

import (
	"math"
	"strconv"
)

const storedBatchRecords = 1000

// Runs `create`, `pass` or `delete`. The arguments are those after the topic.
func runOnTopic(command, address, topic string, arguments []string) {
	t := turn{topic: topic, duration: math.MaxInt64}
	t.connect(address)
	switch command {
	case "create":
		t.createTopic(1, arguments[1:])
		batch, records := newBatch(storedBatchRecords), recordsPerPartition(arguments[0])
		onAllPartitions(func(partition int32) int64 { return t.produce(partition, batch, records) })
	case "pass":
		t.pids = arguments[1:]
		t.reportPass(int64(recordsPerPartition(arguments[0])))
	case "delete":
		t.deleteTopic()
	}
}

// Reads each partition once.
func (t *turn) reportPass(stored int64) {
	for partition := range t.ends {
		t.ends[partition] = stored
	}
	start := t.readClocks()
	t.report("one pass", start, onAllPartitions(func(partition int32) int64 { return t.read(partition, 0, stored) }))
}

// Rounds up to whole batches.
func recordsPerPartition(total string) int {
	const round = partitions * storedBatchRecords
	return (must(strconv.Atoi(total)) + round - 1) / round * storedBatchRecords
}
