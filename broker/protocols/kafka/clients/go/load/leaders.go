// In a cluster, each partition has its connection to its leader.

package main

import (
	"fmt"
	"net"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Returns false unless all nodes are in sync for all partitions.
func (t *turn) connectToLeaders() bool {
	request := &kmsg.MetadataRequest{Version: 8, Topics: []kmsg.MetadataRequestTopic{{Topic: &t.topic}}}
	metadata := t.call(0, request).(*kmsg.MetadataResponse)
	connected := 0
	for _, partition := range metadata.Topics[0].Partitions {
		for _, node := range metadata.Brokers {
			if node.NodeID == partition.Leader && len(partition.ISR) == len(t.pids) {
				check(t.connections[partition.Partition].Close())
				t.connections[partition.Partition] = newConnection(must(dial(net.JoinHostPort(node.Host, fmt.Sprint(node.Port)))))
				connected++
			}
		}
	}
	return connected == partitions
}
