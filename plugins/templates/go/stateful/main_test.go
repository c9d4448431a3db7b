package main

import (
	"reflect"
	"testing"

	"levada"
)

var nothing levada.Reaction[Total]

func TestRecordsAddUpAndMoveTheTimer(t *testing.T) {
	config.QuietMs = 100
	record := &levada.Record{Value: []byte(`{"amount":30}`)}
	check(t, levada.Event[Total]{TimeMs: 1000, Record: record}, nothing.WithState(Total{1, 30}).WithTimerMs(1100))

	late := levada.Event[Total]{TimeMs: 900, State: Total{1, 12}, TimerMs: 1100, Record: record}
	check(t, late, nothing.WithState(Total{2, 42}).WithTimerMs(1100))

	check(t, levada.Event[Total]{TimeMs: 1000, Record: &levada.Record{Value: []byte(`"words"`)}}, nothing)
}

func TestTheTimerEmitsTheTotalAndRemovesIt(t *testing.T) {
	total := levada.Emitted{}.WithValue([]byte(`{"count":2,"sum":42}`))
	check(t, levada.Event[Total]{TimeMs: 1100, State: Total{2, 42}}, nothing.WithRecord(total).WithoutState())
}

func check(t *testing.T, event levada.Event[Total], want levada.Reaction[Total]) {
	t.Helper()
	if got, err := handle(event); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v and the error %v, want %+v", got, err, want)
	}
}
