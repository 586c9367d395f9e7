package consumer

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// smallBroker is a Kafka broker with one partition, which refuses batches above a size.
type smallBroker struct {
	listener net.Listener
	limit    int

	mu     sync.Mutex
	values [][]byte // of the accepted records
}

func startBroker(t *testing.T, limit int) *smallBroker {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	b := &smallBroker{listener: l, limit: limit}
	var serving sync.WaitGroup
	serving.Go(func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			serving.Go(func() { b.serve(conn) })
		}
	})
	t.Cleanup(func() {
		_ = l.Close()
		serving.Wait()
	})
	return b
}

func (b *smallBroker) serve(conn net.Conn) {
	defer func() { _ = conn.Close() }()
	for size := uint32(0); binary.Read(conn, binary.BigEndian, &size) == nil; {
		frame := make([]byte, size)
		if _, err := io.ReadFull(conn, frame); err != nil {
			return
		}
		request := kmsg.RequestForKey(int16(binary.BigEndian.Uint16(frame)))
		request.SetVersion(int16(binary.BigEndian.Uint16(frame[2:])))
		_ = request.ReadFrom(frame[10+binary.BigEndian.Uint16(frame[8:]):]) // only ApiVersions has a longer header, and isn't read
		answer := b.answer(request).AppendTo(frame[4:8:8])
		_, _ = conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(answer))), answer...))
	}
}

func (b *smallBroker) answer(request kmsg.Request) kmsg.Response {
	response := request.ResponseKind()
	switch r := response.(type) {
	case *kmsg.ApiVersionsResponse:
		r.ApiKeys = []kmsg.ApiVersionsResponseApiKey{
			{ApiKey: kmsg.Produce.Int16(), MaxVersion: 7}, {ApiKey: kmsg.Metadata.Int16(), MaxVersion: 7},
			{ApiKey: kmsg.InitProducerID.Int16(), MaxVersion: 1}, {ApiKey: kmsg.ApiVersions.Int16(), MaxVersion: request.GetVersion()},
		}
	case *kmsg.MetadataResponse:
		r.Brokers = []kmsg.MetadataResponseBroker{{Host: "127.0.0.1", Port: int32(b.listener.Addr().(*net.TCPAddr).Port)}}
		r.Topics = []kmsg.MetadataResponseTopic{{Topic: new("t"), Partitions: []kmsg.MetadataResponseTopicPartition{{}}}}
	case *kmsg.InitProducerIDResponse:
		r.ProducerID = 1
	case *kmsg.ProduceResponse:
		code := b.store(request.(*kmsg.ProduceRequest).Topics[0].Partitions[0].Records)
		r.Topics = []kmsg.ProduceResponseTopic{{Topic: "t", Partitions: []kmsg.ProduceResponseTopicPartition{{ErrorCode: code}}}}
	}
	return response
}

func (b *smallBroker) store(raw []byte) (code int16) {
	var batch kmsg.RecordBatch
	if len(raw) > b.limit || batch.ReadFrom(raw) != nil {
		return kerr.MessageTooLarge.Code
	}
	const codecBits = 7
	records, err := kgo.DefaultDecompressor().Decompress(batch.Records, kgo.CompressionCodecType(batch.Attributes&codecBits))
	b.mu.Lock()
	defer b.mu.Unlock()
	for err == nil && len(records) > 0 {
		var r kmsg.Record
		length, prefix := binary.Varint(records)
		err = r.ReadFrom(records)
		b.values, records = append(b.values, r.Value), records[prefix+int(length):]
	}
	return 0
}

func TestKafkaBatchesShrinkToTheBrokersLimit(t *testing.T) {
	b := startBroker(t, 128<<10)
	sink, err := OpenSink(SinkOptions{URL: fmt.Sprintf("kafka://%s/t", b.listener.Addr())})
	if err != nil {
		t.Fatal(err)
	}
	defer sink.Close()
	event := func(size int) Event {
		value := make([]byte, size)
		_, _ = rand.Read(value) // it doesn't compress
		return Event{JSON: value}
	}
	var events []Event
	for range 600 {
		events = append(events, event(800))
	}
	if err := sink.Send(t.Context(), events); err != nil {
		t.Fatal(err)
	}
	events = append(events, event(800))
	err = sink.Send(t.Context(), []Event{events[600], event(200 << 10), event(800)})
	if !isPermanent(err) || !strings.Contains(err.Error(), "Raise max.message.bytes") {
		t.Errorf("a record above the limit: %v", err)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if !slices.EqualFunc(b.values, events, func(value []byte, e Event) bool { return bytes.Equal(value, e.JSON) }) {
		t.Errorf("the broker has %d records; want the %d before the large one, in order", len(b.values), len(events))
	}
}
