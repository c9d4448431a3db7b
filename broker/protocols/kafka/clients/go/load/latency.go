// The latency of single records at a fixed rate.

package main

import (
	"fmt"
	"slices"
	"time"
)

// A load lasts three times as long as the others, but not longer than this.
const longestLatencyLoad = 3 * time.Second

const recordsPerSecond = 500

// The connections send by turns. A request that is late because of an earlier response counts from its planned time, so a pause of the
// server counts for all requests that it delays.
func (t *turn) reportLatency(batch []byte) {
	latencies := make([]time.Duration, 1+min(3*t.duration, longestLatencyLoad)*recordsPerSecond/time.Second)
	start := t.readClocks()
	records := onAllPartitions(func(partition int32) (records int64) {
		send := t.newSender(partition, batch)
		for index := int(partition); index < len(latencies); index += partitions {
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
		load := fmt.Sprintf("latency at %d records/s: p%d", recordsPerSecond, percent)
		t.print(load, float64(latencies[len(latencies)*percent/100].Microseconds()), " µs", start, records)
	}
}
