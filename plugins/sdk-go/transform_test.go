// Transforms, against the test vectors of the contract.

package levada

import (
	"encoding/hex"
	"encoding/json"
	"os"
	"slices"
	"testing"
)

// hexBytes are bytes of a vector. Null stays nil.
type hexBytes []byte

func (h *hexBytes) UnmarshalText(text []byte) (err error) {
	*h, err = hex.AppendDecode([]byte{}, text)
	return err
}

type vector struct {
	Hex   hexBytes
	Batch struct {
		Time     int64
		Seed     uint64
		Sections []struct {
			Topic         string
			Partition     uint32
			BaseTimestamp int64 `json:"base_timestamp"`
			TimestampType int   `json:"timestamp_type"`
			Records       []struct {
				Offset         uint64
				TimestampDelta int64 `json:"timestamp_delta"`
				Key, Value     hexBytes
				Headers        [][2]*string
			}
		}
	}
}

func TestBatchesAreReadAsTheVectorsSay(t *testing.T) {
	for _, vector := range vectors(t, "batch") {
		var got, want []Record
		for record := range readBatch(vector.Hex) {
			got = append(got, *record)
		}
		for _, section := range vector.Batch.Sections {
			for _, written := range section.Records {
				record := Record{Key: written.Key, Value: Value(written.Value), TimestampMs: section.BaseTimestamp, Topic: section.Topic,
					Partition: section.Partition, Offset: written.Offset, Call: Call{vector.Batch.Time, vector.Batch.Seed}}
				if section.TimestampType == 0 {
					record.TimestampMs += written.TimestampDelta
				}
				for _, header := range written.Headers {
					var value hexBytes
					if header[1] != nil {
						equal(t, value.UnmarshalText([]byte(*header[1])), nil)
					}
					record.Headers = append(record.Headers, Header{*header[0], value})
				}
				want = append(want, record)
			}
		}
		equal(t, got, want)
	}
}

func TestVerdictsAreWrittenAsTheVectorsSay(t *testing.T) {
	bare := Emitted{}.WithKey(nil).WithValue(nil).WithHeaders().WithTimestampMs(0)
	full := Emitted{}.WithKey([]byte("k")).WithValue([]byte("v")).WithTimestampMs(-1)
	full = full.WithHeaders(Header{"h", []byte{0, 255}}, Header{"ü", nil})
	all := [][]Verdict{
		{},
		{Pass(), Drop(), Pass()},
		{Emit(Emitted{}.WithJSON(map[string]int{"n": 2}))},
		{Emit(Emitted{}, bare, full)},
		{Emit(), Reject("amount is missing: ü"), Pass()},
	}
	for index, vector := range vectors(t, "verdicts") {
		layout := []byte{1, 0, 0, 0, byte(len(all[index])), 0, 0, 0}
		for _, verdict := range all[index] {
			layout = appendVerdict(layout, verdict)
		}
		equal(t, layout, vector.Hex)
	}
}

func TestAnEmptyPartIsNotNull(t *testing.T) {
	equal(t, appendVerdict(nil, Emit(Emitted{}.WithKey([]byte{}))), []byte{2, 1, 0, 0, 0, 0b10_10_10_01, 0, 0, 0, 0})
}

func TestAnAppendToAKeyDoesNotChangeTheBatch(t *testing.T) {
	batch := vectors(t, "batch")[1].Hex
	before := slices.Clone(batch)
	for record := range readBatch(batch) {
		_ = append(record.Key, "more"...)
	}
	equal(t, batch, before)
}

func TestEachRecordHasItsOwnRandomNumbersInEachCall(t *testing.T) {
	var drawn []uint64
	exportForTest(t)
	ExportTransform(func(Record) Verdict {
		drawn = append(drawn, random.Uint64())
		return Pass()
	}, 0, Config{})
	for range 2 {
		verdicts, err := exported.transformBatch(vectors(t, "batch")[2].Hex)
		equal(t, err, nil)
		equal(t, verdicts, []byte{1, 0, 0, 0, 3, 0, 0, 0, 1, 1, 1})
	}
	equal(t, drawn[:3], drawn[3:])
	equal(t, len(slices.Compact(drawn)), 6)
}

func vectors(t *testing.T, layout string) []vector {
	t.Helper()
	text, err := os.ReadFile("../wit/0.1.0/vectors/" + layout + ".json")
	equal(t, err, nil)
	var file struct{ Vectors []vector }
	equal(t, json.Unmarshal(text, &file), nil)
	if len(file.Vectors) == 0 {
		t.Fatal("the file has no vectors")
	}
	return file.Vectors
}
