// The events and results of stateful modules.

package levada

import (
	"errors"
	"fmt"
	"math"
	"testing"
	"time"
)

func TestEventsKeepNullEmptyAndAbsentApart(t *testing.T) {
	var got []Event[int]
	call := Call{5, 6}
	exportForTest(t)
	ExportStateful(func(event Event[int]) (Reaction[int], error) {
		got = append(got, event)
		return Reaction[int]{}, nil
	}, 0, Config{})
	results, err := exported.handleEvents(Value(`[
		{"key":"a\"","time":-1,"state":0,"timer":0,"source":"s","record":{"key":"","value":null,"headers":[["h",""],["h",null]],
			"timestamp":-1,"topic":"t","partition":2,"offset":9007199254740993}},
		{"key":"b","time":2,"source":"s","record":{"key":null}},
		{"key":"c","time":3,"state": 7 }]`), call)
	equal(t, err, nil)
	equal(t, string(results), "[{},{},{}]")
	full := &Record{[]byte{}, Value("null"), []Header{{"h", []byte{}}, {"h", nil}}, -1, "t", 2, 1<<53 + 1, call}
	equal(t, got, []Event[int]{
		{Key: `a"`, TimeMs: -1, HasState: true, HasTimer: true, Record: full, Source: "s", Call: call},
		{Key: "b", TimeMs: 2, Record: &Record{Call: call}, Source: "s", Call: call},
		{Key: "c", TimeMs: 3, State: 7, HasState: true, Call: call},
	})
}

func TestReactionsAreWrittenAsTheContractSays(t *testing.T) {
	var nothing Reaction[any]
	bare := Emitted{}.WithKey(nil).WithValue(nil).WithHeaders()
	full := Emitted{}.WithKey([]byte(`"`)).WithValue([]byte("1.0")).WithHeaders(Header{"a", []byte{}}, Header{"b", nil}).WithTimestampMs(0)
	three := nothing.WithRecord(Emitted{}).WithRecord(Emitted{}).WithRecord(Emitted{})
	const fullText = `{"to":"late","key":"\"","value":1.0,"headers":[["a",""],["b",null]],"timestamp":0}`
	for want, reaction := range map[string]Reaction[any]{
		`{"state":[],"timer":0}`:                                         nothing.WithState([]int{}).WithTimerMs(0),
		`{"state":null,"timer":null}`:                                    nothing.WithState(1).WithoutState().WithoutTimer(),
		`{"emit":[{},{},{},{"key":null,"tombstone":true,"headers":[]}]}`: three.WithRecord(bare),
		`{"emit":[{},{},{},` + fullText + `]}`:                           three.WithRecordTo("late", full),
	} {
		got, err := appendReaction(nil, &reaction)
		equal(t, err, nil)
		equal(t, string(got), want)
	}
}

func TestAReactionThatJSONCannotCarryFails(t *testing.T) {
	var nothing Reaction[any]
	for want, reaction := range map[string]Reaction[any]{
		"the JSON of the state is null":      nothing.WithState([]int(nil)),
		"the state has no JSON form":         nothing.WithState(math.NaN()),
		"the key of an emitted record":       nothing.WithRecord(Emitted{}.WithKey([]byte{255})),
		"the value of an emitted record":     nothing.WithRecord(Emitted{}.WithValue([]byte(`1,"key":"other"`))),
		"a header of an emitted record is n": nothing.WithRecord(Emitted{}.WithHeaders(Header{"h", []byte{255}})),
	} {
		_, err := appendReaction(nil, &reaction)
		failsWith(t, err, want)
	}
}

func TestAStateOfAnotherFormNeedsAMigration(t *testing.T) {
	exportForTest(t)
	ExportStateful(func(Event[[]int]) (Reaction[[]int], error) { return Reaction[[]int]{}, nil }, 0, Config{})
	_, err := exported.handleEvents(Value(`[{"key":"a","time":1,"state":7},{"key":"b","time":1}]`), Call{})
	failsWith(t, err, "convert it with ExportMigration")
	_, err = exported.migrateStates(1, Value("[]"))
	equal(t, err, errors.ErrUnsupported)

	ExportMigration(2, func(fromVersion uint32, state Value) ([]int64, error) {
		number, _ := state.Int()
		return []int64{int64(fromVersion), number}, nil
	})
	for fromVersion, want := range map[uint32]string{1: "[[1,7],[1,8]]", 2: "[7,8]"} {
		states, err := exported.migrateStates(fromVersion, Value("[7,8]"))
		equal(t, err, nil)
		equal(t, string(states), want)
	}
}

func TestAStateThatWouldLoseAFieldIsRejected(t *testing.T) {
	type inner struct{ count int }
	type state struct {
		Next    *state
		Time    time.Time
		skipped int `json:"-"`
		Items   map[string][]inner
	}
	defer func() { failsWith(t, fmt.Errorf("%v", recover()), "the field count of levada.inner") }()
	ExportStateful[state](nil, 0, Config{})
}
