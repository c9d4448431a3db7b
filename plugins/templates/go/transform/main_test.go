package main

import (
	"reflect"
	"testing"

	"levada"
)

func TestSmallAmountsAreDropped(t *testing.T) {
	config.AtLeast = 10
	huge := levada.Emitted{}.WithHeaders(levada.Header{Name: "size", Value: []byte("huge")})
	for value, want := range map[string]levada.Verdict{
		`{"amount":10}`:    levada.Pass(),
		`{"amount":9}`:     levada.Drop(),
		`{}`:               levada.Reject("amount is not a number"),
		`{"amount":99999}`: levada.Emit(huge),
	} {
		if got := transform(levada.Record{Value: []byte(value)}); !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v, want %+v", value, got, want)
		}
	}
}
