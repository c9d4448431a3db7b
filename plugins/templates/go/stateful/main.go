// Adds up the amounts of each key, and emits the total when the key has been quiet.
// Config: {"quiet_ms":60000}
package main

import "levada"

var config struct {
	QuietMs int64 `json:"quiet_ms"`
}

const schema = `{"type":"object","properties":{"quiet_ms":{"type":"integer","minimum":1}},"required":["quiet_ms"]}`

// Total is the state of a key.
type Total struct {
	Count int64   `json:"count"`
	Sum   float64 `json:"sum"`
}

func init() {
	// The fields are the parts of a record that are read. Fewer parts are faster.
	levada.ExportStateful(handle, levada.FieldValue, levada.Config{Target: &config, Schema: schema})
}

func handle(event levada.Event[Total]) (levada.Reaction[Total], error) {
	var reaction levada.Reaction[Total]
	if event.Record == nil {
		// The timer has fired. Without a state, a quiet key costs no memory.
		return reaction.WithRecord(levada.Emitted{}.WithJSON(event.State)).WithoutState(), nil
	}
	amount, ok := event.Record.Value.Get("amount").Float()
	if !ok {
		return reaction, nil
	}
	total := Total{Count: event.State.Count + 1, Sum: event.State.Sum + amount}
	// A new timer replaces the old one. Records can arrive out of order, so the later timer counts.
	return reaction.WithState(total).WithTimerMs(max(event.TimerMs, event.TimeMs+config.QuietMs)), nil
}

// The broker never calls main.
func main() {}
