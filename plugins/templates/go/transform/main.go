// Drops records with a small number, rejects those without a number, and marks those with a huge one.
// Config: {"at_least":10}
package main

import "levada"

var config struct {
	AtLeast float64 `json:"at_least"`
}

const schema = `{"type":"object","properties":{"at_least":{"type":"number"}},"required":["at_least"]}`

func init() {
	// The fields are the parts of a record that are read. Fewer parts are faster.
	levada.ExportTransform(transform, levada.FieldValue, levada.Config{Target: &config, Schema: schema})
}

func transform(record levada.Record) levada.Verdict {
	amount, ok := record.Value.Get("amount").Float()
	switch {
	case !ok:
		return levada.Reject("amount is not a number")
	case amount < config.AtLeast:
		return levada.Drop()
	case amount > 1000*config.AtLeast:
		// Key and value stay unchanged.
		return levada.Emit(levada.Emitted{}.WithHeaders(levada.Header{Name: "size", Value: []byte("huge")}))
	default:
		return levada.Pass()
	}
}

// The broker never calls main.
func main() {}
