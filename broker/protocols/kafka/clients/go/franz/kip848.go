//go:build newest

// The old release has no KIP-848.

package main

import "github.com/twmb/franz-go/pkg/kgo"

func init() {
	protocols["consumer"] = kgo.ServerSideBalancer()
}
