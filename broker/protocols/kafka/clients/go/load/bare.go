// The least work that a broker can do: read a batch, check its CRC, append it to a file, and return it with sendfile.
// With syncs, the server also makes each batch durable before it responds.

package main

import (
	"fmt"
	"hash/crc32"
	"io"
	"log"
	"net"
	"os"
	"syscall"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// A batch of up to journalBatchMax bytes is synced in the journal, because an overwrite syncs faster than an append.
const journalBatchMax, journalBytes, pageBytes = 64 << 10, 16 << 20, 4 << 10

// Each connection has its own log, which ends with it.
type bareLog struct {
	file      *os.File
	positions map[int64]int64
	end, size int64
	// Nil without syncs.
	journal         *os.File
	journalPosition int64
}

type extent struct{ position, length int64 }

func serveBare(withSyncs bool) {
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	fmt.Println(listener.Addr())
	for {
		go serveConnection(newConnection(must(listener.Accept())), withSyncs)
	}
}

func serveConnection(c *connection, withSyncs bool) {
	defer c.Close()
	stored := bareLog{file: must(os.CreateTemp(".", "bare")), positions: map[int64]int64{}}
	defer os.Remove(stored.file.Name())
	defer stored.file.Close()
	if withSyncs {
		stored.journal = prepareJournal()
		defer os.Remove(stored.journal.Name())
		defer stored.journal.Close()
	}
	for frame, err := c.readFrame(); err == nil; frame, err = c.readFrame() {
		request := kmsg.RequestForKey(int16(wire.Uint16(frame)))
		request.SetVersion(int16(wire.Uint16(frame[2:])))
		check(request.ReadFrom(frame[10+wire.Uint16(frame[8:]):]))
		response, batch := stored.handle(request)
		response.SetVersion(request.GetVersion())
		head := response.AppendTo(append(make([]byte, 4, 128), frame[4:8]...))
		wire.PutUint32(head, uint32(len(head)-4)+uint32(batch.length))
		if batch.length == 0 {
			must(c.Write(head))
			continue
		}
		// The batch is the last field of the response.
		wire.PutUint32(head[len(head)-4:], uint32(batch.length))
		must(c.Write(head))
		must(stored.file.Seek(batch.position, io.SeekStart))
		must(io.CopyN(c.Conn, stored.file, batch.length))
	}
}

func (l *bareLog) handle(request kmsg.Request) (kmsg.Response, extent) {
	switch request := request.(type) {
	case *kmsg.ProduceRequest:
		results := []kmsg.ProduceResponseTopicPartition{{BaseOffset: l.end}}
		l.append(request.Topics[0].Partitions[0].Records)
		return &kmsg.ProduceResponse{Topics: []kmsg.ProduceResponseTopic{{Partitions: results}}}, extent{}
	case *kmsg.FetchRequest:
		topics := []kmsg.FetchResponseTopic{{Partitions: []kmsg.FetchResponseTopicPartition{{}}}}
		position := l.positions[request.Topics[0].Partitions[0].FetchOffset]
		return &kmsg.FetchResponse{Topics: topics}, extent{position, min(fetchBytes, l.size-position)}
	case *kmsg.CreateTopicsRequest:
		return &kmsg.CreateTopicsResponse{Topics: []kmsg.CreateTopicsResponseTopic{{}}}, extent{}
	case *kmsg.DeleteTopicsRequest:
		return &kmsg.DeleteTopicsResponse{Topics: []kmsg.DeleteTopicsResponseTopic{{}}}, extent{}
	}
	panic("the client of the bench sends no other request")
}

func (l *bareLog) append(batch []byte) {
	if crc32.Checksum(batch[attributesAt:], castagnoli) != wire.Uint32(batch[crcAt:]) {
		log.Panic("a produced batch has the wrong CRC")
	}
	wire.PutUint64(batch, uint64(l.end))
	l.positions[l.end] = l.size
	l.size += int64(must(l.file.WriteAt(batch, l.size)))
	l.end += int64(wire.Uint32(batch[countAt:]))
	if l.journal != nil {
		l.sync(batch)
	}
}

// Makes the batch durable that was just appended. A real broker would also sync the log before it uses the journal again.
func (l *bareLog) sync(batch []byte) {
	if len(batch) > journalBatchMax {
		check(syscall.Fdatasync(int(l.file.Fd())))
		return
	}
	if l.journalPosition+int64(len(batch)) > journalBytes {
		l.journalPosition = 0
	}
	l.journalPosition += int64(must(l.journal.WriteAt(batch, l.journalPosition)))
	check(syscall.Fdatasync(int(l.journal.Fd())))
}

// Writes single pages. A larger write can get larger folios in the page cache, which make each small overwrite slower.
func prepareJournal() *os.File {
	journal, zeros := must(os.CreateTemp(".", "journal")), make([]byte, pageBytes)
	for range journalBytes / pageBytes {
		must(journal.Write(zeros))
	}
	check(journal.Sync())
	return journal
}
