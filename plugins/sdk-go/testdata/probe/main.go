// A transform that does what its record says. `.ci/modules` runs it in the broker, to test what a unit test cannot: the SDK as the
// operating system of Go's runtime.
package main

import (
	cryptorand "crypto/rand"
	"fmt"
	"math"
	"math/rand"
	randv2 "math/rand/v2"
	"os"
	"runtime"
	"time"

	"levada"
)

var (
	config struct{ Rules map[string]int }
)

func init() {
	levada.ExportTransform(probe, levada.FieldValue, levada.Config{Target: &config})
}

func probe(record levada.Record) levada.Verdict {
	switch action, _ := record.Value.Get("do").Text(); action {
	case "print":
		fmt.Println("out \xff")
		levada.Log(levada.Debug, "log \xff")
		fmt.Fprint(os.Stderr, "no line feed")
	case "panic":
		return answer(math.NaN())
	case "crash":
		go panic("in a goroutine")
		select {}
	case "draw":
		return answer([]any{fmt.Sprint(rand.Int63()), fmt.Sprint(randv2.Int64()), cryptorand.Text()})
	case "look":
		start := time.Now()
		time.Sleep(time.Hour)
		_, err := os.ReadFile("/file")
		isCallsTime := start.UnixMilli() == record.Call.TimeMs
		return answer([]any{isCallsTime, time.Since(start).Hours(), err != nil, len(os.Environ()), config.Rules})
	case "collect":
		var statistics runtime.MemStats
		runtime.ReadMemStats(&statistics)
		levada.Counter("collections", uint64(statistics.NumGC))
	}
	return levada.Pass()
}

func answer(value any) levada.Verdict {
	return levada.Emit(levada.Emitted{}.WithJSON(value))
}

func main() {}
