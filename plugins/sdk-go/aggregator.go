// Aggregators, and the two layouts of their calls: groups and answers (plugins/wit/0.1.0/layouts.md).

package levada

import (
	"errors"
	"fmt"
	"math"
	"reflect"
	"unicode/utf8"
)

// Aggregator computes a value from the records of a group. A new group begins with the zero value of Accumulator. The broker stores
// an accumulator as it stores the state of [ExportStateful].
type Aggregator[Accumulator any] struct {
	Add func(accumulator *Accumulator, record Record, group Group)
	// Value returns anything that has a JSON form, or nil if the group has no row.
	Value func(accumulator Accumulator, group Group) any
	// Merge is optional, and adds the accumulator of a later time. Session windows need it.
	Merge func(accumulator *Accumulator, later Accumulator)
	// Remove is optional, and takes out a record that was added. Tables need it.
	Remove func(accumulator *Accumulator, record Record, group Group)
}

// Group is the group of an accumulator.
type Group struct {
	Key string
	// Only Value gets a window, because one accumulator may belong to several windows.
	Window *Window
	Call   Call
}

// Window is a window of time.
type Window struct {
	StartMs, EndMs int64
}

// ExportAggregator makes the program an aggregator.
func ExportAggregator[Accumulator any](aggregator Aggregator[Accumulator], fields Fields, config Config) {
	checkExported(reflect.TypeFor[Accumulator](), map[reflect.Type]bool{})
	export(fields, config)
	exported.aggregator = aggregator
}

// aggregatorCalls has the functions of the contract. Each returns nil if the module does not offer it.
type aggregatorCalls interface {
	fold(groups, batch []byte, eachRecord bool) answers
	subtract(groups, batch []byte) answers
	result(groups []byte) answers
	merge(groups []byte) answers
}

// groupInput is an item of a groups layout.
type groupInput struct {
	Group
	accumulators []Value
	records      []uint32
}

// answers is an answers layout.
type answers []byte

func (m *module) aggregate(call func() answers) (layout []byte, err error) {
	defer m.recoverInto(&err)
	if m.aggregator == nil {
		return nil, errors.New("the module was built as an aggregator, but does not call ExportAggregator")
	}
	if layout = call(); layout == nil {
		return nil, errors.ErrUnsupported
	}
	return layout, nil
}

func (m *module) migrateAccumulators(fromVersion uint32, groups []byte) (layout []byte, err error) {
	defer m.recoverInto(&err)
	if m.migrate == nil && fromVersion != m.stateVersion {
		return nil, errors.ErrUnsupported
	}
	layout = answerGroups(groups, func(group groupInput, out *answers) {
		if fromVersion == m.stateVersion {
			out.add(group.accumulators[0])
		} else if migrated, failure := m.migrate(fromVersion, group.accumulators[0]); failure != nil {
			err = failure
		} else {
			out.addJSON(migrated)
		}
	})
	return layout, err
}

func (a Aggregator[Accumulator]) fold(groups, batch []byte, eachRecord bool) answers {
	var records []Record
	for record := range readBatch(batch) {
		records = append(records, *record)
	}
	return answerGroups(groups, func(group groupInput, out *answers) {
		var accumulator Accumulator
		if len(group.accumulators) > 0 {
			accumulator = a.read(group.accumulators[0])
		}
		for place, index := range group.records {
			if place > 0 {
				a.asStored(&accumulator)
			}
			begin(group.Call, index)
			a.Add(&accumulator, records[index], group.Group)
			if eachRecord {
				out.addJSON(&accumulator)
			}
		}
		if !eachRecord {
			out.addJSON(&accumulator)
		}
	})
}

func (a Aggregator[Accumulator]) subtract(groups, batch []byte) answers {
	if a.Remove == nil {
		return nil
	}
	return Aggregator[Accumulator]{Add: a.Remove}.fold(groups, batch, false)
}

func (a Aggregator[Accumulator]) result(groups []byte) answers {
	return answerGroups(groups, func(group groupInput, out *answers) {
		if value := a.Value(a.read(group.accumulators[0]), group.Group); value != nil {
			out.addJSON(value)
		} else {
			out.add(nil)
		}
	})
}

func (a Aggregator[Accumulator]) merge(groups []byte) answers {
	if a.Merge == nil {
		return nil
	}
	return answerGroups(groups, func(group groupInput, out *answers) {
		merged := a.read(group.accumulators[0])
		for _, later := range group.accumulators[1:] {
			a.asStored(&merged)
			a.Merge(&merged, a.read(later))
		}
		out.addJSON(&merged)
	})
}

func (Aggregator[Accumulator]) read(stored Value) (accumulator Accumulator) {
	if err := stored.Decode(&accumulator); err != nil {
		panic(fmt.Errorf("the stored accumulator does not fit the module's type: %w; convert it with ExportMigration", err))
	}
	return accumulator
}

// asStored makes an accumulator what it would be in the next call, so that no result depends on the batches. It panics if the
// accumulator has no JSON form.
func (a Aggregator[Accumulator]) asStored(accumulator *Accumulator) {
	if survivesJSON(reflect.ValueOf(accumulator).Elem()) {
		return
	}
	text, err := appendJSON(nil, accumulator)
	if err != nil {
		panic(err)
	}
	*accumulator = a.read(text)
}

// survivesJSON reports whether a value certainly comes back the same. It is much faster than encoding/json.
func survivesJSON(value reflect.Value) bool {
	kind := value.Type()
	// A method may give the type its own JSON.
	if (kind.PkgPath() != "" || kind.Kind() == reflect.Struct) && reflect.PointerTo(kind).NumMethod() > 0 {
		return false
	}
	switch kind.Kind() {
	case reflect.Float32, reflect.Float64:
		return !math.IsNaN(value.Float()) && !math.IsInf(value.Float(), 0)
	case reflect.String:
		return utf8.ValidString(value.String())
	case reflect.Array, reflect.Slice:
		for index := range value.Len() {
			if !survivesJSON(value.Index(index)) {
				return false
			}
		}
		return true
	case reflect.Map:
		for entries := value.MapRange(); entries.Next(); {
			if !survivesJSON(entries.Key()) || !survivesJSON(entries.Value()) {
				return false
			}
		}
		return true
	case reflect.Struct:
		for index := range value.NumField() {
			if kind.Field(index).Tag.Get("json") == "-" || !survivesJSON(value.Field(index)) {
				return false
			}
		}
		return true
	default:
		return kind.Kind() == reflect.Bool || value.CanInt() || value.CanUint()
	}
}

func answerGroups(groups []byte, answer func(groupInput, *answers)) answers {
	out := answers{layoutVersion, 0, 0, 0, 0, 0, 0, 0}
	rest := reader(groups[24:])
	for index := range le.Uint32(groups[4:]) {
		hasWindow := rest.take(1)[0] == 1
		group := groupInput{Key: string(rest.bytes()), Call: readCall(groups)}
		if hasWindow {
			group.Window = &Window{rest.int64(), rest.int64()}
		}
		for range rest.uint32() {
			group.accumulators = append(group.accumulators, rest.bytes())
		}
		for range rest.uint32() {
			group.records = append(group.records, rest.uint32())
		}
		begin(group.Call, index)
		answer(group, &out)
	}
	return out
}

// add appends an answer. Nil means that the group has no row.
func (a *answers) add(answer []byte) {
	le.PutUint32((*a)[4:], le.Uint32((*a)[4:])+1)
	if answer == nil {
		*a = append(*a, 0xff, 0xff, 0xff, 0xff)
	} else {
		*a = appendBytes(*a, answer)
	}
}

func (a *answers) addJSON(value any) {
	text, err := appendJSON(nil, value)
	if err != nil {
		panic(err)
	}
	a.add(text)
}
