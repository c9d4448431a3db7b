// The loads of queues. Each load has a new queue on a stored topic, and its workers accept all records that they get.

package main

import (
	"fmt"
	"math"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	largeTopic, singleTopic = "large", "single"
	largeBatchRecords       = 500
	keys                    = 10_000
	// No server accepts more single records in the time of a load.
	singleRecordsMax = 40_000
	// The time for which a worker waits at the end of a topic counts, so it is short.
	workerWaitMs = 10
)

type worker interface {
	// Accepts the records of the last call, and returns the number of new ones.
	receive(recordsMax int32) int64
	// Accepts the records of the last call.
	close()
}

// Runs `fill` or `queues`. The arguments are those after the address.
func runOnQueues(command, address string, arguments []string) {
	records := recordsPerPartition(arguments[0])
	singles := min(records, singleRecordsMax/partitions)
	if command == "fill" {
		fill(address, largeTopic, largeBatchRecords, records, arguments[1:])
		fill(address, singleTopic, 1, singles, arguments[1:])
		return
	}
	t := turn{records: records * partitions, duration: must(time.ParseDuration(arguments[1] + "s")), pids: arguments[2:3]}
	t.work("a queue with 4 workers, 500 records a fetch", joinShareGroup(address, largeTopic, 4), largeBatchRecords)
	t.work("a queue with 64 workers, single records of large batches", joinShareGroup(address, largeTopic, 64), 1)
	for _, url := range arguments[3:] {
		t.work("a queue with 4 workers over HTTP, 500 records a receive", createQueue(url, "none", 4), largeBatchRecords)
		t.work("a queue with 4 workers over HTTP, 10,000 ordered keys", createQueue(url, "key", 4), largeBatchRecords)
	}
	t.records = singles * partitions
	t.work("a queue with one worker, single records", joinShareGroup(address, singleTopic, 1), 1)
}

// Creates a topic with so many records in each partition. Each partition has its own keys, which repeat in order.
func fill(address, topic string, batchRecords, records int, settings []string) {
	t := turn{topic: topic, duration: math.MaxInt64}
	t.connect(address)
	t.createTopic(1, settings)
	onAllPartitions(func(partition int32) int64 {
		for first := 0; first < records; first += batchRecords {
			batchKeys := make([][]byte, batchRecords)
			for index := range batchKeys {
				batchKeys[index] = strconv.AppendInt(nil, int64((first+index)*partitions+int(partition))%keys, 10)
			}
			t.newSender(partition, newBatchWithKeys(batchKeys))()
		}
		return t.ends[partition]
	})
}

// Ends when the workers have accepted all records of the topic, or after the duration.
func (t *turn) work(load string, workers []worker, recordsMax int32) {
	var group sync.WaitGroup
	var records atomic.Int64
	syscall.Sync()
	start := t.readClocks()
	for _, worker := range workers {
		group.Go(func() {
			for records.Load() < int64(t.records) && (time.Since(start.wall) < t.duration || records.Load() == 0) {
				records.Add(worker.receive(recordsMax))
			}
			worker.close()
		})
	}
	group.Wait()
	t.report(load, start, records.Load())
}

func newQueueName() string {
	return fmt.Sprint("load-", os.Getpid(), "-", time.Now().UnixNano())
}
