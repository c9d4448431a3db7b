// Values as JSON, against encoding/json.

package levada

import (
	"bytes"
	"encoding/json"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
)

func TestGetAgreesWithEncodingJSONOnDamagedTexts(t *testing.T) {
	samples := []string{
		`{"a":1,"b":{"a":[true,false,null,{}],"c":"a long text with \" and \\ and \u00e4 and ä"},"a":-0.5e+10}`,
		` { "\u0061" : [ [ ] , { "x" : 0 } ] , "ab" : "\n" } `,
		`[1,"a",{"a":2}]`,
		`{"a":"12345678","":0E1}`,
	}
	random := rand.New(rand.NewPCG(1, 2))
	found := 0
	for range 50_000 {
		text := damaged(random, samples)
		if isValid := Value(text).Get() != nil; isValid != json.Valid(text) {
			t.Fatalf("%q is valid: %v", text, isValid)
		}
		var members map[string]json.RawMessage
		_ = json.Unmarshal(text, &members)
		got := Value(text).Get("a")
		if !bytes.Equal(got, members["a"]) {
			t.Fatalf("%q: got %q, want %q", text, got, members["a"])
		}
		if got != nil {
			found++
		}
	}
	if found < 5_000 {
		t.Errorf("only %d texts had the member", found)
	}
}

func TestDecodeAgreesWithEncodingJSONOnDamagedTexts(t *testing.T) {
	type inner struct{ A int64 }
	type plain struct {
		A int
		F float64 `json:"f,omitempty"`
		T string  `json:"k"`
		B bool
		I inner
		P *inner
		n int
	}
	type quoted struct {
		A int `json:",string"`
	}
	type twins struct {
		Lower int `json:"a"`
		Upper int `json:"A"`
	}
	type embedding struct {
		inner
		B bool
	}
	samples := []string{
		`{"a":1,"F":-1.5e1,"k":"t\n","b":true,"i":{"a":2},"p":{"a":3},"n":4,"x":[]}`,
		`{"A":5,"a":null,"f":null,"k":null,"b":null,"i":null,"p":null}`,
		`{"\u0061":6}`,
		"{\"\u212a\":\"the sign for Kelvin\"}",
		`{"a":"7"}`,
		`[8]`,
	}
	random := rand.New(rand.NewPCG(1, 2))
	for range 10_000 {
		text := damaged(random, samples)
		for _, kind := range []any{plain{}, quoted{}, twins{}, embedding{}} {
			got := reflect.New(reflect.TypeOf(kind)).Interface()
			want := reflect.New(reflect.TypeOf(kind)).Interface()
			err := Value(text).Decode(got)
			if (err == nil) != (json.Unmarshal(text, want) == nil) || err == nil && !reflect.DeepEqual(got, want) {
				t.Fatalf("%q: got %+v and the error %v, want %+v", text, got, err, want)
			}
		}
	}
	equal(t, Value(samples[0]).decodePlain(&plain{}), true)
}

func TestGetFollowsAPathThroughAnyDepth(t *testing.T) {
	deep := strings.Repeat("[", 100_000) + strings.Repeat("]", 100_000)
	value := Value(`{"deep":` + deep + `,"user":{"id":7,"note":null}}`)
	equal(t, value.Get("user", "id"), Value("7"))
	equal(t, value.Get("user", "note"), Value("null"))
	equal(t, value.Get("user", "name"), nil)
	equal(t, value.Get("user", "id", "more"), nil)
	equal(t, value.Get("deep", ""), nil)
}

func TestEachReaderTakesOnlyItsOwnKindOfJSON(t *testing.T) {
	for text, want := range map[string][]any{
		" 9007199254740993 ": {float64(1 << 53), int64(1<<53 + 1)},
		"1.5":                {1.5},
		`"1\u00e4"`:          {"1ä"},
		`""`:                 {""},
		"false":              {false},
		"1e999":              nil,
		"null":               nil,
		"NaN":                nil,
		"+1":                 nil,
		"":                   nil,
	} {
		var got []any
		if number, ok := Value(text).Float(); ok {
			got = append(got, number)
		}
		if number, ok := Value(text).Int(); ok {
			got = append(got, number)
		}
		if words, ok := Value(text).Text(); ok {
			got = append(got, words)
		}
		if truth, ok := Value(text).Bool(); ok {
			got = append(got, truth)
		}
		equal(t, got, want)
	}
}

func TestNumbersKeepTheirDigitsFromDecodeToWithJSON(t *testing.T) {
	const text = `{"Any":{"big":12345678901234567890123,"html":"<&>","price":1.10},"Raw":[1.0]}`
	var value struct {
		Any any
		Raw Value
	}
	equal(t, Value(text).Decode(&value), nil)
	equal(t, Emitted{}.WithJSON(value).value.bytes, text)
}

func TestDecodeRejectsATombstoneAndTextAfterTheJSON(t *testing.T) {
	var target any
	failsWith(t, Value(nil).Decode(&target), "absent or empty")
	failsWith(t, Value("1 2").Decode(&target), "after")
}

// damaged returns one of the samples, with up to two bytes added, replaced or removed.
func damaged(random *rand.Rand, samples []string) []byte {
	const alphabet = "{}[]\",:\\ \t\n\x00\x1f0123-+.eEuatfn\x80\xa2\xdc"
	text := []byte(samples[random.IntN(len(samples))])
	for range random.IntN(3) {
		at := random.IntN(len(text))
		added := []byte{alphabet[random.IntN(len(alphabet))]}[:random.IntN(2)]
		text = slices.Replace(text, at, at+random.IntN(2), added...)
	}
	return text
}
