package consumer

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

const (
	// defaultMaxRecord is the default of Kafka's message.max.bytes.
	defaultMaxRecord = 1<<20 + 12
	// recordOverhead is more than the bytes of a batch of one record, beside its key and value.
	recordOverhead = 512
	// recordFraming is more than the bytes that a further record adds to a batch, beside its key, value and headers.
	recordFraming = 32
	// maxRound bounds the records that are sent at a time.
	maxRound = 10_000
)

var topicName = regexp.MustCompile(`^[a-zA-Z0-9._-]{1,249}$`)

// kafka produces a record for each event, and waits for all in-sync replicas.
//
// A record's key is the primary key, but its Kafka partition follows from the partition key alone. The deletion of a
// partition or a range thus stays in order with the rows that it covers. A TRUNCATE goes to every Kafka partition.
// The deletion of a whole row is followed by a tombstone, so that compaction removes its key.
type kafka struct {
	brokers, topic string
	maxRecord      int
	maxBatch       int // bytes for one Kafka partition at a time; it falls until the brokers accept the batches
	options        []kgo.Opt
	client         *kgo.Client    // nil before the first attempt, and after one that failed
	loaded         bool           // the client has produced to the topic
	schemas        map[int][]byte // by Kafka partition: that of the last event which the brokers have acknowledged
}

func newKafka(o SinkOptions, secure bool, address string) (NamedSink, error) {
	brokers, topic, _ := strings.Cut(address, "/")
	k := &kafka{brokers: brokers, topic: cmp.Or(topic, o.Topic), maxRecord: cmp.Or(o.MaxRecord, defaultMaxRecord)}
	k.maxBatch = k.maxRecord
	seeds := strings.Split(brokers, ",")
	if slices.Contains(seeds, "") || strings.ContainsAny(brokers, "?#") || !topicName.MatchString(k.topic) {
		return nil, errors.New("expected kafka://HOST[:PORT][,HOST…][/TOPIC], with a topic of letters, digits, '.', '_' and '-'")
	}
	k.options = []kgo.Opt{
		kgo.SeedBrokers(seeds...), kgo.ClientID("nodedb"), kgo.DisableClientMetrics(),
		kgo.DefaultProduceTopic(k.topic), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.RequiredAcks(kgo.AllISRAcks()), kgo.ManualFlushing(), kgo.ProducerBatchMaxBytes(int32(k.maxRecord)),
		kgo.MaxBufferedRecords(maxRound), kgo.BrokerMaxWriteBytes(int32(max(100<<20, k.maxRecord+1<<20))),
		kgo.RequestRetries(1), kgo.MetadataMinAge(250 * time.Millisecond), // retry has the longer pauses, and reports them
	}
	if secure {
		k.options = append(k.options, kgo.DialTLSConfig(cmp.Or(o.TLS, &tls.Config{})))
	}
	if o.Username != "" || o.Secret != "" || o.SASL != "" {
		mechanism, err := saslOf(o)
		if err != nil {
			return nil, err
		}
		k.options = append(k.options, kgo.SASL(mechanism))
	}
	return k, kgo.ValidateOpts(k.options...)
}

func saslOf(o SinkOptions) (sasl.Mechanism, error) {
	if o.Username == "" {
		return nil, errors.New("a login to Kafka requires --sink-username")
	}
	switch strings.ToLower(o.SASL) {
	case "", "plain":
		return plain.Auth{User: o.Username, Pass: o.Secret}.AsMechanism(), nil
	case "scram-sha-256":
		return scram.Auth{User: o.Username, Pass: o.Secret}.AsSha256Mechanism(), nil
	case "scram-sha-512":
		return scram.Auth{User: o.Username, Pass: o.Secret}.AsSha512Mechanism(), nil
	}
	return nil, fmt.Errorf("unknown SASL mechanism %q; expected plain, scram-sha-256 or scram-sha-512", o.SASL)
}

func (k *kafka) String() string { return "kafka://" + k.brokers + "/" + k.topic }

// Name implements NamedSink.
func (k *kafka) Name() string { return k.String() }

// Close implements Sink.
func (k *kafka) Close() {
	if k.client != nil {
		k.client.Close()
		k.client = nil
	}
}

// Send implements Sink.
func (k *kafka) Send(ctx context.Context, events []Event) (err error) {
	if k.client == nil {
		k.loaded = false
		if k.client, err = kgo.NewClient(k.options...); err != nil {
			return permanent{err}
		}
	}
	// An idempotent producer waits for the records that it has sent, whatever their context says.
	stop := context.AfterFunc(ctx, k.client.Close)
	err = k.produce(ctx, events)
	if !stop() {
		k.client = nil
	} else if err != nil {
		k.Close()
	}
	if slices.ContainsFunc(kafkaRefusals, func(refusal error) bool { return errors.Is(err, refusal) }) {
		return permanent{fmt.Errorf("%w Correct that, and run the command again to resume", err)}
	}
	return untrusted(err)
}

// kafkaRefusals are the errors that only an operator can cure.
var kafkaRefusals = []error{
	kerr.SaslAuthenticationFailed, kerr.UnsupportedSaslMechanism, kerr.IllegalSaslState, kerr.TopicAuthorizationFailed,
	kerr.ClusterAuthorizationFailed, kerr.InvalidTopicException, kerr.InvalidRecord,
}

func (k *kafka) produce(ctx context.Context, events []Event) error {
	partitions, err := k.partitions(ctx)
	if err != nil {
		return err
	}
	schemas := map[int][]byte{}
	maps.Copy(schemas, k.schemas)
	records, err := k.records(events, partitions, schemas)
	if err == nil {
		err = k.deliver(ctx, records)
	}
	if err == nil {
		k.schemas = schemas
	}
	return err
}

// deliver sends records in rounds, each with one batch for a Kafka partition. A broker limits the size of a whole batch,
// and doesn't say to what. So a batch that it refuses is sent again in smaller ones, before any later record.
func (k *kafka) deliver(ctx context.Context, records []*kgo.Record) error {
	for len(records) > 0 {
		count := 1 // The client may split the batches of a topic whose partitions it has yet to load.
		if k.loaded {
			count = k.roundLength(records)
		}
		refused, err := k.sendRound(ctx, records[:count])
		if err != nil {
			return err
		}
		k.loaded = true
		if len(refused) > 0 {
			if count == 1 {
				return permanent{fmt.Errorf("the broker refuses a record of %d bytes as too large. Raise max.message.bytes of "+
					"the topic %s, and run the command again to resume", recordBytes(refused[0]), k.topic)}
			}
			k.maxBatch /= 2
		}
		records = append(refused, records[count:]...)
	}
	return nil
}

// roundLength returns how many of the first records fit into one batch for each Kafka partition. It is at least 1.
func (k *kafka) roundLength(records []*kgo.Record) int {
	batches := map[int32]int{}
	for i, r := range records {
		batches[r.Partition] += recordBytes(r)
		if i == maxRound || batches[r.Partition]+recordOverhead > k.maxBatch {
			return max(i, 1)
		}
	}
	return len(records)
}

func recordBytes(r *kgo.Record) int {
	size := recordFraming + len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		size += len(h.Key) + len(h.Value)
	}
	return size
}

// sendRound returns the records whose batches were too large, in their order.
func (k *kafka) sendRound(ctx context.Context, records []*kgo.Record) (refused []*kgo.Record, _ error) {
	results := make([]error, len(records))
	var answered sync.WaitGroup
	answered.Add(len(records))
	for i, r := range records {
		k.client.Produce(ctx, r, func(_ *kgo.Record, err error) {
			results[i] = err
			answered.Done()
		})
	}
	if err := k.client.Flush(ctx); err != nil {
		return nil, err
	}
	answered.Wait()
	for i, err := range results {
		if errors.Is(err, kerr.MessageTooLarge) || errors.Is(err, kerr.RecordListTooLarge) {
			refused = append(refused, records[i])
		} else if err != nil {
			return nil, err
		}
	}
	return refused, nil
}

// partitions returns the topic's number of partitions. The broker creates the topic, if its settings allow that.
func (k *kafka) partitions(ctx context.Context) (int, error) {
	request := kmsg.NewPtrMetadataRequest()
	request.Topics, request.AllowAutoTopicCreation = []kmsg.MetadataRequestTopic{{Topic: &k.topic}}, true
	answer, err := request.RequestWith(ctx, k.client)
	if err != nil {
		return 0, err
	}
	for _, topic := range answer.Topics {
		if topic.ErrorCode != 0 || len(topic.Partitions) > 0 {
			return len(topic.Partitions), kerr.ErrorForCode(topic.ErrorCode)
		}
	}
	return 0, kerr.UnknownTopicOrPartition
}

// records refuses the whole batch if one event is too large. The client would send the events behind that one, and
// a reader that skips repeated positions would then never take it. It updates schemas.
func (k *kafka) records(events []Event, partitions int, schemas map[int][]byte) (records []*kgo.Record, _ error) {
	byKey := kgo.StickyKeyPartitioner(nil).ForTopic(k.topic) // murmur2, as in Kafka's own clients
	for i := range events {
		e := &events[i]
		key, first, last := withSchema(e.Connect.Key, e.Key), 0, partitions-1
		if e.Key != nil {
			first = byKey.Partition(&kgo.Record{Key: e.PartitionKey}, partitions)
			last = first
		}
		for partition := first; partition <= last; partition++ {
			record := &kgo.Record{Key: key, Value: e.following(schemas[partition]), Partition: int32(partition)}
			if size := len(record.Key) + len(record.Value) + recordOverhead; size > k.maxRecord {
				return nil, permanent{fmt.Errorf("a change requires a record of %d bytes, and the limit is %d. "+
					"Raise the topic's max.message.bytes and --max-record-size, and run the command again to resume", size, k.maxRecord)}
			}
			if e.Position != "" {
				record.Headers = []kgo.RecordHeader{{Key: "position", Value: []byte(e.Position)}}
			}
			if records, schemas[partition] = append(records, record), e.Schema; e.WholeRow && e.Op == "d" {
				records = append(records, &kgo.Record{Key: key, Partition: record.Partition, Headers: record.Headers})
			}
		}
	}
	return records, nil
}
