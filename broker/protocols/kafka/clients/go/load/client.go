// One turn of a server: all loads on a new topic. Each load prints one line of JSON.

package main

import (
	"crypto/rand"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"log"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const timeoutMs, fetchBytes = 120_000, 1 << 20

// A load reads at most so many times the records that a load may write. This shortens a long warm-up.
const readPasses = 20

type turn struct {
	pids        []string
	topic       string
	records     int
	duration    time.Duration
	connections [partitions]*connection
	ends        [partitions]int64
}

// The times at the start of a load.
type clocks struct {
	wall           time.Time
	server, client float64
}

func (t *turn) run(address string, settings []string) {
	t.connect(address)
	t.topic = fmt.Sprint("load-", os.Getpid())
	t.createTopic(len(t.pids), settings)
	readMax := readPasses * int64(t.records) / partitions
	large, medium, small := newBatch(1000), newBatch(16), newBatch(1)
	syscall.Sync()

	start := t.readClocks()
	records := onAllPartitions(func(partition int32) int64 { return t.produce(partition, large, t.records/partitions) })
	t.report("writes of 1000 records", start, records)
	syscall.Sync()
	t.report("writes of 1000 records, until all is on the disk", start, records)

	start = t.readClocks()
	t.report("reads of recent records", start, onAllPartitions(func(partition int32) int64 { return t.read(partition, 0, readMax) }))

	firsts := t.ends
	start = t.readClocks()
	records = onAllPartitions(func(partition int32) int64 { return t.produce(partition, medium, t.records/partitions) })
	t.report("writes of 16 records", start, records)
	syscall.Sync()
	start = t.readClocks()
	records = onAllPartitions(func(partition int32) int64 { return t.read(partition, firsts[partition], readMax) })
	t.report("reads of recent records in batches of 16", start, records)

	start = t.readClocks()
	t.report("writes of one record on one connection", start, t.produce(0, small, t.records))
	syscall.Sync()
	t.reportLatency(fmt.Sprintf("latency at %d records/s", recordsPerSecond), func(partition int32) func() int64 { return t.newSender(partition, small) })
	// In a cluster, only one connection goes to the leader of a partition.
	if len(t.pids) == 1 {
		t.reportLatencyBeside(newConnection(must(dial(address))), small, large)
	}
	if len(t.pids) > 1 && !t.connectToLeaders() {
		log.Panic("a replica is not in sync")
	}
	t.deleteTopic()
}

func (t *turn) connect(address string) {
	for partition := range t.connections {
		t.connections[partition] = newConnection(must(dial(address)))
	}
}

func (t *turn) deleteTopic() {
	deleted := t.call(0, &kmsg.DeleteTopicsRequest{Version: 3, TopicNames: []string{t.topic}, TimeoutMillis: timeoutMs})
	check(kerr.ErrorForCode(deleted.(*kmsg.DeleteTopicsResponse).Topics[0].ErrorCode))
}

// An address that begins with tls:// has TLS. The variable SSL_CERT_FILE names the certificate to trust.
func dial(address string) (net.Conn, error) {
	if rest, isTLS := strings.CutPrefix(address, "tls://"); isTLS {
		return tls.Dial("tcp", rest, nil)
	}
	return net.Dial("tcp", address)
}

// Each setting is NAME=VALUE.
func (t *turn) createTopic(replicas int, settings []string) {
	topic := kmsg.CreateTopicsRequestTopic{Topic: t.topic, NumPartitions: partitions, ReplicationFactor: int16(replicas)}
	for _, setting := range settings {
		name, value, isValid := strings.Cut(setting, "=")
		if !isValid {
			log.Panicf("invalid topic setting %q: expected NAME=VALUE", setting)
		}
		topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
	}
	created := t.call(0, &kmsg.CreateTopicsRequest{Version: 4, Topics: []kmsg.CreateTopicsRequestTopic{topic}, TimeoutMillis: timeoutMs})
	check(kerr.ErrorForCode(created.(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode))
	// Kafka responds before the partitions are ready.
	for replicas > 1 && !t.connectToLeaders() {
		time.Sleep(20 * time.Millisecond)
	}
	for partition := range int32(partitions) {
		for kerr.IsRetriable(kerr.ErrorForCode(t.fetch(partition, 0, 0).ErrorCode)) {
			time.Sleep(20 * time.Millisecond)
		}
	}
}

// Waits for each response before it sends the next request.
func (t *turn) produce(partition int32, batch []byte, recordsMax int) (records int64) {
	send := t.newSender(partition, batch)
	for start := time.Now(); records < int64(recordsMax) && time.Since(start) < t.duration; {
		records += send()
	}
	return records
}

// The function that it returns produces the batch, and returns the number of its records. No other client may write to the partition.
func (t *turn) newSender(partition int32, batch []byte) func() int64 {
	produce, records := t.newProducer(t.connections[partition], partition, batch), int64(wire.Uint32(batch[countAt:]))
	return func() int64 {
		if offset := produce(); offset != t.ends[partition] {
			log.Panicf("a produce got offset %d, not %d", offset, t.ends[partition])
		}
		t.ends[partition] += records
		return records
	}
}

// The function that it returns produces the batch, and returns its offset.
func (t *turn) newProducer(c *connection, partition int32, batch []byte) func() int64 {
	data := []kmsg.ProduceRequestTopicPartition{{Partition: partition, Records: batch}}
	topics := []kmsg.ProduceRequestTopic{{Topic: t.topic, Partitions: data}}
	request := &kmsg.ProduceRequest{Version: 8, Acks: -1, TimeoutMillis: timeoutMs, Topics: topics}
	frame := encode(request)
	return func() int64 {
		result := c.exchange(frame, request).(*kmsg.ProduceResponse).Topics[0].Partitions[0]
		check(kerr.ErrorForCode(result.ErrorCode))
		return result.BaseOffset
	}
}

// Reads the partition from `first`, again and again. Only whole batches count: Kafka may end a response within one.
func (t *turn) read(partition int32, first, recordsMax int64) (records int64) {
	stored := t.ends[partition] - first
	for start := time.Now(); records < recordsMax && time.Since(start) < t.duration; {
		result := t.fetch(partition, first+records%stored, timeoutMs)
		check(kerr.ErrorForCode(result.ErrorCode))
		for rest := result.RecordBatches; len(rest) >= headerBytes && len(rest) >= batchBytes(rest); rest = rest[batchBytes(rest):] {
			if int64(wire.Uint64(rest)) != first+records%stored {
				log.Panic("a fetched batch has the wrong offset")
			}
			records += int64(wire.Uint32(rest[countAt:]))
		}
	}
	return records
}

func (t *turn) fetch(partition int32, offset int64, waitMs int32) kmsg.FetchResponseTopicPartition {
	position := kmsg.NewFetchRequestTopicPartition()
	position.Partition, position.FetchOffset, position.PartitionMaxBytes = partition, offset, fetchBytes
	request := kmsg.NewPtrFetchRequest()
	request.Version, request.ReplicaID, request.MinBytes, request.MaxWaitMillis = 11, -1, 1, waitMs
	request.Topics = []kmsg.FetchRequestTopic{{Topic: t.topic, Partitions: []kmsg.FetchRequestTopicPartition{position}}}
	return t.call(partition, request).(*kmsg.FetchResponse).Topics[0].Partitions[0]
}

func (t *turn) call(partition int32, request kmsg.Request) kmsg.Response {
	return t.connections[partition].call(request)
}

func (c *connection) call(request kmsg.Request) kmsg.Response {
	return c.exchange(encode(request), request)
}

func (c *connection) exchange(frame []byte, request kmsg.Request) kmsg.Response {
	must(c.Write(frame))
	response, body := request.ResponseKind(), must(c.readFrame())[4:]
	if request.IsFlexible() {
		// The header ends with the number of its tagged fields, which is zero.
		body = body[1:]
	}
	check(response.ReadFrom(body))
	return response
}

func (t *turn) readClocks() clocks {
	now := clocks{wall: time.Now(), client: cpuSeconds(os.Getpid())}
	for _, pid := range t.pids {
		now.server += cpuSeconds(must(strconv.Atoi(pid)))
	}
	return now
}

func (t *turn) report(load string, start clocks, records int64) {
	t.print(load, float64(records)/time.Since(start.wall).Seconds(), "/s", start, records)
}

func (t *turn) print(load string, value float64, unit string, start clocks, records int64) {
	end, count := t.readClocks(), float64(records)
	figures := []any{value, (end.server - start.server) / count, (end.client - start.client) / count, unit}
	check(json.NewEncoder(os.Stdout).Encode([]any{load, figures}))
}

func onAllPartitions(load func(int32) int64) int64 {
	var group sync.WaitGroup
	var records atomic.Int64
	for partition := range int32(partitions) {
		group.Go(func() { records.Add(load(partition)) })
	}
	group.Wait()
	return records.Load()
}

func newBatch(count int32) []byte {
	return newBatchWithKeys(make([][]byte, count))
}

// Each record has a value of 1 KiB of random bytes.
func newBatchWithKeys(keys [][]byte) []byte {
	now, count := time.Now().UnixMilli(), int32(len(keys))
	batch := kmsg.RecordBatch{Magic: 2, NumRecords: count, LastOffsetDelta: count - 1, FirstTimestamp: now, MaxTimestamp: now}
	batch.ProducerID, batch.ProducerEpoch, batch.FirstSequence = -1, -1, -1
	for index := range count {
		record := kmsg.Record{OffsetDelta: index, Key: keys[index], Value: make([]byte, 1024)}
		must(rand.Read(record.Value))
		record.Length = int32(len(record.AppendTo(nil)) - 1)
		batch.Records = record.AppendTo(batch.Records)
	}
	bytes := batch.AppendTo(nil)
	wire.PutUint32(bytes[lengthAt:], uint32(len(bytes)-lengthAt-4))
	wire.PutUint32(bytes[crcAt:], crc32.Checksum(bytes[attributesAt:], castagnoli))
	return bytes
}

func batchBytes(batch []byte) int {
	return lengthAt + 4 + int(wire.Uint32(batch[lengthAt:]))
}

func encode(request kmsg.Request) []byte {
	return kmsg.NewRequestFormatter(kmsg.FormatterClientID("load")).AppendRequest(nil, request, 0)
}

// Reads the clock that clock_getcpuclockid returns on Linux. The steps of 10 ms in /proc are too coarse for a short load.
func cpuSeconds(pid int) float64 {
	var now syscall.Timespec
	if _, _, errno := syscall.Syscall(syscall.SYS_CLOCK_GETTIME, uintptr(^pid<<3|2), uintptr(unsafe.Pointer(&now)), 0); errno != 0 {
		log.Panicf("reading the CPU time of process %d: %v", pid, errno)
	}
	return time.Duration(now.Nano()).Seconds()
}
