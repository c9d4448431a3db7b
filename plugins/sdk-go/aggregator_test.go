package levada

import (
	"math"
	"testing"
)

func TestAnAggregatorSubtractsAndMergesOnlyWithThoseFunctions(t *testing.T) {
	// One group with the accumulator 7 and the record 0.
	groups := append([]byte{1, 0, 0, 0, 1, 24: 0}, 0, 0, 0, 0, 1, 0, 0, 0, 1, 0, 0, 0, '7', 1, 0, 0, 0, 0, 0, 0, 0)
	batch := vectors(t, "batch")[2].Hex
	var count Aggregator[int]
	equal(t, count.subtract(groups, batch), answers(nil))
	equal(t, count.merge(groups), answers(nil))
	count.Remove = func(count *int, _ Record, _ Group) { *count-- }
	equal(t, count.subtract(groups, batch), answers{1, 0, 0, 0, 1, 0, 0, 0, 1, 0, 0, 0, '6'})
}

func TestAnAccumulatorIsTheSameWithinACallAndBetweenCalls(t *testing.T) {
	type totals struct {
		Sum     float64
		Last    any
		Scratch int `json:"-"`
	}
	var aggregator Aggregator[totals]
	accumulator := totals{Sum: 1.5, Last: 7, Scratch: 1}
	aggregator.asStored(&accumulator)
	equal(t, accumulator, aggregator.read(Value(`{"Sum":1.5,"Last":7}`)))

	defer func() { equal(t, recover() != nil, true) }()
	Aggregator[map[string]float64]{}.asStored(&map[string]float64{"a": math.NaN()})
}
