// The latency of single records at a fixed rate.

package main

import (
	"fmt"
	"slices"
	"sync"
	"time"
)

// A load lasts three times as long as the others, but not longer than this.
const longestLatencyLoad = 3 * time.Second

const recordsPerSecond = 500

// The rate of the writer that shares a partition with the single records.
const besideMBPerSecond = 60

// The connections send by turns. A request that is late because of an earlier response counts from its planned time, so a pause of the
// server counts for all requests that it delays.
func (t *turn) reportLatency(load string, newSender func(connection int32) func() int64) {
	latencies := make([]time.Duration, 1+min(3*t.duration, longestLatencyLoad)*recordsPerSecond/time.Second)
	start := t.readClocks()
	records := onAllPartitions(func(connection int32) (records int64) {
		send := newSender(connection)
		for index := int(connection); index < len(latencies); index += partitions {
			begin := start.wall.Add(time.Duration(index) * time.Second / recordsPerSecond)
			if early := time.Until(begin); early > 0 {
				time.Sleep(early)
				begin = time.Now()
			}
			records += send()
			latencies[index] = time.Since(begin)
		}
		return records
	})
	slices.Sort(latencies)
	for _, percent := range []int{50, 99} {
		t.print(fmt.Sprintf("p%d of the %s", percent, load), float64(latencies[len(latencies)*percent/100].Microseconds()), " µs", start, records)
	}
}

// All connections send their single records to partition 0, while the writer sends large batches there. The CPU times include these.
func (t *turn) reportLatencyBeside(writer *connection, small, large []byte) {
	produceLarge := t.newProducer(writer, 0, large)
	ticker, done := time.NewTicker(time.Duration(len(large))*time.Second/(besideMBPerSecond*1e6)), make(chan struct{})
	var group sync.WaitGroup
	group.Go(func() {
		for {
			select {
			case <-ticker.C:
				produceLarge()
			case <-done:
				return
			}
		}
	})
	t.reportLatency(fmt.Sprintf("latency beside %d MB/s into the same partition", besideMBPerSecond), func(connection int32) func() int64 {
		produce := t.newProducer(t.connections[connection], 0, small)
		return func() int64 { produce(); return 1 }
	})
	close(done)
	group.Wait()
}
