package integration

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/snappy"
	"github.com/prometheus/prometheus/prompb"
	writev2 "github.com/prometheus/prometheus/prompb/io/prometheus/write/v2"

	"github.com/nodedb/nodedb/query/server/ingest"
	"github.com/nodedb/nodedb/query/server/prometheus"
)

func TestBadSeriesAreRejectedAlone(t *testing.T) {
	t.Parallel()
	cluster, c := startPrometheus(t)
	at := func(when time.Time) prompb.TimeSeries {
		s := seriesOf("timed", 1)
		s.Samples[0].Timestamp = when.UnixMilli()
		return s
	}
	crowded := "crowded"
	for i := range 2 * ingest.MaxTags {
		crowded += fmt.Sprintf(" l%d=v", i)
	}
	exemplar, broken := seriesOf("exemplar"), seriesOf("broken")
	exemplar.Exemplars = []prompb.Exemplar{{Value: 1, Timestamp: epoch * 1000}}
	broken.Histograms = []prompb.Histogram{nativeHistogram(0, 1, 1)}
	broken.Histograms[0].PositiveSpans[0].Length = 1 << 30
	cases := []struct {
		series prompb.TimeSeries
		reason string
	}{
		{seriesOf("job=api", 1), "a series has no label __name__"},
		{seriesOf("a =v", 1), `"a": a label has an empty name`},
		{seriesOf("a x=1 x=2", 1), "duplicate"},
		{seriesOf("a x=\xff", 1), "not valid UTF-8"},
		{seriesOf("a x="+strings.Repeat("v", ingest.MaxKeyBytes), 1), "the limit is 16384"},
		{seriesOf(crowded, 1), "the limit is 128"},
		{at(time.Now().AddDate(2, 0, 0)), `"timed": `},
		{exemplar, "exemplars are not stored"},
		{broken, "invalid native histogram"},
	}
	for i, bad := range cases {
		c.want(c.write(bad.series, seriesOf(fmt.Sprint("good n=", i), 1)), "400 1 rejected, 1 written: …"+bad.reason)
	}
	c.want(c.instant(`count by (__name__) ({__name__=~".+"})`, 0), vector(0, fmt.Sprint(`"__name__":"good" `, len(cases))))

	cluster.Exec("ALTER TABLE prometheus.samples WITH series = {'keep': '30d'}")
	c.want(c.write(at(time.Now().AddDate(0, -2, 0)), at(time.Now())), "400 1 rejected, 1 written: …retention")
}

func TestBadBodiesWriteNothing(t *testing.T) {
	t.Parallel()
	_, c := startPrometheus(t)
	good := c.encode(&prompb.WriteRequest{Timeseries: []prompb.TimeSeries{seriesOf("a", 1), seriesOf("b", 1)}})
	message, err := snappy.Decode(nil, good)
	if err != nil {
		t.Fatal(err)
	}
	second, err := (&writev2.Request{Symbols: []string{"", "__name__", "a"}, Timeseries: []writev2.TimeSeries{{LabelsRefs: []uint32{1, 2}}}}).Marshal()
	if err != nil {
		t.Fatal(err)
	}
	for _, bad := range []struct {
		body []byte
		want string
	}{
		{nil, "400 …Snappy"},
		{message, "400 "},
		{good[:len(good)-1], "400 …Snappy"},
		{snappy.Encode(nil, message[:len(message)-1]), "400 …not a valid WriteRequest"},
		{snappy.Encode(nil, second), "400 …remote write 2.0"},
		{binary.AppendUvarint(nil, prometheus.MaxWriteBytes), "400 …cannot expand"},
		{snappy.Encode(nil, make([]byte, prometheus.MaxWriteBytes+1)), "413 …more than 32 MiB"},
		{snappy.Encode(nil, nil), "204"}, // senders probe with it
	} {
		c.want(c.writeBody("", bad.body), bad.want)
	}
	c.want(c.send(http.MethodPost, "/api/v1/write", good, "Content-Type", "application/x-protobuf;proto=io.prometheus.write.v2.Request"), "415 ")
	c.want(c.send(http.MethodPost, "/api/v1/write", good, "Content-Encoding", "zstd"), "415 ")
	c.want(c.writeBody("?keyspace=no+such", good), "400 ")
	c.want(c.get("labels"), `"data":[]`)
	c.want(c.send(http.MethodPost, "/api/v1/write", good, "Content-Type", "application/x-protobuf;proto=prometheus.WriteRequest"), "204")
}

// TestDamagedMessagesAreNotRetried changes random bytes. A 5xx would make the sender repeat the message for ever.
func TestDamagedMessagesAreNotRetried(t *testing.T) {
	t.Parallel()
	_, c := startPrometheus(t)
	s := seriesOf("a x=1", 1, 2)
	s.Histograms = []prompb.Histogram{nativeHistogram(30, 1, 2)}
	message, err := (&prompb.WriteRequest{
		Timeseries: []prompb.TimeSeries{s}, Metadata: []prompb.MetricMetadata{{MetricFamilyName: "a", Help: "A."}},
	}).Marshal()
	if err != nil {
		t.Fatal(err)
	}
	mix := rand.New(rand.NewPCG(1, 2))
	for range 500 {
		damaged := []byte(string(message))
		damaged[mix.IntN(len(damaged))] = byte(mix.IntN(256))
		if answer := c.writeBody("", snappy.Encode(nil, damaged)); answer != "204" && !strings.HasPrefix(answer, "400 ") {
			t.Fatalf("%x: %s", damaged, answer)
		}
	}
	c.want(c.instant(`{__name__=~".+"}[1d]`, 60), "200 ")
	c.want(c.get("metadata"), "200 ")
}
