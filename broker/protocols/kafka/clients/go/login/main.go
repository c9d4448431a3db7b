// The steps of a login for franz-go. ../../README.md describes them.
package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log"
	"net"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

type steps struct {
	roots       *x509.CertPool
	options     []kgo.Opt
	producer    *kgo.Client
	isThrottled atomic.Bool
	results     chan error
}

func main() {
	authority, err := os.ReadFile(os.Args[2])
	if err != nil {
		log.Fatal(err)
	}
	s := &steps{roots: x509.NewCertPool(), results: make(chan error, 1)}
	s.roots.AppendCertsFromPEM(authority)
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		if result, err := s.run(strings.Fields(lines.Text())); err != nil {
			fmt.Println("error", err)
		} else {
			fmt.Println(result)
		}
	}
}

func (s *steps) OnBrokerThrottle(kgo.BrokerMetadata, time.Duration, bool) {
	s.isThrottled.Store(true)
}

// The client retries a record for ever while the login fails.
func (s *steps) OnBrokerConnect(_ kgo.BrokerMetadata, _ time.Duration, _ net.Conn, err error) {
	if errors.Is(err, kerr.SaslAuthenticationFailed) {
		s.results <- err
	}
}

func (s *steps) run(words []string) (string, error) {
	switch words[0] {
	case "connect":
		return "ok", s.connect(words[1], words[2], words[3])
	case "send":
		record := &kgo.Record{Topic: words[1], Value: []byte(words[2])}
		s.producer.Produce(context.Background(), record, func(_ *kgo.Record, err error) { s.results <- err })
		return "ok", <-s.results
	case "read":
		return s.read(words[1])
	default:
		return strconv.FormatBool(s.isThrottled.Load()), nil
	}
}

func (s *steps) connect(name, user, password string) (err error) {
	mechanisms := map[string]sasl.Mechanism{
		"PLAIN":         plain.Auth{User: user, Pass: password}.AsMechanism(),
		"SCRAM-SHA-256": scram.Auth{User: user, Pass: password}.AsSha256Mechanism(),
		"SCRAM-SHA-512": scram.Auth{User: user, Pass: password}.AsSha512Mechanism(),
		"OAUTHBEARER":   oauth.Auth{Token: password}.AsMechanism(),
	}
	if s.producer != nil {
		s.producer.Close()
	}
	s.options = []kgo.Opt{kgo.SeedBrokers(os.Args[1]), kgo.DialTLSConfig(&tls.Config{RootCAs: s.roots}), kgo.SASL(mechanisms[name])}
	s.producer, err = kgo.NewClient(append(s.options, kgo.WithHooks(s), kgo.ProducerBatchCompression(kgo.NoCompression()))...)
	return err
}

func (s *steps) read(topic string) (string, error) {
	consumer, err := kgo.NewClient(append(s.options, kgo.ConsumerGroup(topic), kgo.ConsumeTopics(topic))...)
	if err != nil {
		return "", err
	}
	defer consumer.Close()
	fetches := consumer.PollRecords(context.Background(), 1)
	if err := fetches.Err(); err != nil {
		return "", err
	}
	return string(fetches.Records()[0].Value), nil
}
