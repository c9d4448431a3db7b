// Workers that are members of a share group.

package main

import (
	"crypto/rand"
	"encoding/base64"
	"log"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const acceptType, recordLimitMode, lastSessionEpoch = 1, 1, -1

type shareWorker struct {
	*connection
	group, id                 string
	memberEpoch, sessionEpoch int32
	topicID                   [16]byte
	assigned                  []int32
	// What the next request accepts.
	acquired []kmsg.ShareFetchRequestTopicPartition
}

// Returns when all members have the assignment of one epoch. The load is shorter than their sessions, so it needs no heartbeats.
func joinShareGroup(address, topic string, count int) (workers []worker) {
	group := newQueueName()
	members := make([]*shareWorker, count)
	for index := range members {
		id := make([]byte, 16)
		must(rand.Read(id))
		members[index] = &shareWorker{connection: newConnection(must(dial(address))), group: group, id: base64.RawURLEncoding.EncodeToString(id)}
		workers = append(workers, members[index])
	}
	members[0].prepareGroup()
	for slices.ContainsFunc(members, func(it *shareWorker) bool { return len(it.assigned) == 0 || it.memberEpoch != members[0].memberEpoch }) {
		for _, member := range members {
			member.heartbeat(topic)
		}
		time.Sleep(50 * time.Millisecond)
	}
	return workers
}

func (w *shareWorker) prepareGroup() {
	// With this request, Kafka creates the topic of its groups.
	w.call(&kmsg.FindCoordinatorRequest{Version: 2, CoordinatorKey: w.group})
	setting := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: "share.auto.offset.reset", Value: new("earliest")}
	resource := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: w.group}
	resource.Configs = append(resource.Configs, setting)
	altered := w.call(&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{resource}})
	check(kerr.ErrorForCode(altered.(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorCode))
}

func (w *shareWorker) heartbeat(topic string) {
	request := kmsg.ShareGroupHeartbeatRequest{Version: 1, GroupID: w.group, MemberID: w.id, MemberEpoch: w.memberEpoch}
	request.SubscribedTopicNames = []string{topic}
	response := w.call(&request).(*kmsg.ShareGroupHeartbeatResponse)
	if kerr.IsRetriable(kerr.ErrorForCode(response.ErrorCode)) {
		return
	}
	check(kerr.ErrorForCode(response.ErrorCode))
	w.memberEpoch = response.MemberEpoch
	if response.Assignment != nil {
		for _, assigned := range response.Assignment.TopicPartitions {
			w.topicID, w.assigned = assigned.TopicID, assigned.Partitions
		}
	}
}

func (w *shareWorker) receive(recordsMax int32) (records int64) {
	request := kmsg.NewPtrShareFetchRequest()
	request.MaxWaitMillis, request.MinBytes, request.MaxBytes = workerWaitMs, 1, fetchBytes
	request.MaxRecords, request.BatchSize = recordsMax, recordsMax
	if recordsMax == 1 {
		request.ShareAcquireMode = recordLimitMode
	}
	if w.sessionEpoch == 0 {
		for _, partition := range w.assigned {
			w.acquired = append(w.acquired, kmsg.ShareFetchRequestTopicPartition{Partition: partition})
		}
	}
	for _, partition := range w.fetch(request) {
		accepted := kmsg.ShareFetchRequestTopicPartition{Partition: partition.Partition}
		for _, run := range partition.AcquiredRecords {
			if run.DeliveryCount != 1 || len(partition.Records) == 0 {
				log.Panicf("unexpected records of a share fetch: %+v", run)
			}
			batch := kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch{FirstOffset: run.FirstOffset, LastOffset: run.LastOffset}
			batch.AcknowledgeTypes = []int8{acceptType}
			accepted.AcknowledgementBatches = append(accepted.AcknowledgementBatches, batch)
			records += run.LastOffset - run.FirstOffset + 1
		}
		if len(partition.AcquiredRecords) > 0 {
			w.acquired = append(w.acquired, accepted)
		}
	}
	return records
}

func (w *shareWorker) close() {
	if w.sessionEpoch > 0 {
		w.sessionEpoch = lastSessionEpoch
		w.fetch(kmsg.NewPtrShareFetchRequest())
	}
	check(w.Close())
}

// Sends the next request of the session, which accepts the acquired records.
func (w *shareWorker) fetch(request *kmsg.ShareFetchRequest) (results []kmsg.ShareFetchResponseTopicPartition) {
	request.Version, request.GroupID, request.MemberID, request.ShareSessionEpoch = 2, &w.group, &w.id, w.sessionEpoch
	request.Topics = []kmsg.ShareFetchRequestTopic{{TopicID: w.topicID, Partitions: w.acquired}}
	response := w.call(request).(*kmsg.ShareFetchResponse)
	check(kerr.ErrorForCode(response.ErrorCode))
	w.sessionEpoch, w.acquired = w.sessionEpoch+1, nil
	for _, topic := range response.Topics {
		for _, partition := range topic.Partitions {
			check(kerr.ErrorForCode(partition.ErrorCode))
			check(kerr.ErrorForCode(partition.AcknowledgeErrorCode))
			results = append(results, partition)
		}
	}
	return results
}
