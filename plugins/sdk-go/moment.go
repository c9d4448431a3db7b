// The clock and the random numbers of the record or event that the module works on. Not here: how Go's library gets them
// (system_wasip1.go).

package levada

var (
	clockMs int64
	random  randomSource
)

// begin comes before each record, event or state. Their random numbers follow from the seed, and from an index or a text that tells
// them apart. So the numbers do not depend on the size of a batch, or on what the instance has done before.
func begin(call Call, index uint64, text []byte) {
	clockMs = call.TimeMs
	random = randomSource{mix(call.Seed + (index+1)*golden), text}
}

// randomSource is SplitMix64, as a source for both versions of math/rand.
type randomSource struct {
	state uint64
	// Most modules draw no numbers, so the text is added to the state only at the first draw.
	text []byte
}

const golden = 0x9e3779b97f4a7c15

func (r *randomSource) Uint64() uint64 {
	for ; len(r.text) > 0; r.text = r.text[1:] {
		r.state = mix(r.state + golden + uint64(r.text[0]))
	}
	r.state += golden
	return mix(r.state)
}

func (r *randomSource) Int63() int64 {
	return int64(r.Uint64() >> 1)
}

func (r *randomSource) Seed(seed int64) {
	*r = randomSource{state: uint64(seed)}
}

func mix(state uint64) uint64 {
	state = (state ^ state>>30) * 0xbf58476d1ce4e5b9
	state = (state ^ state>>27) * 0x94d049bb133111eb
	return state ^ state>>31
}
