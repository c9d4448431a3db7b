//go:build !wasip1

// A unit test has no broker.

package levada

func hostLog(uint32, string) {}

func hostCounter(string, uint64) {}
