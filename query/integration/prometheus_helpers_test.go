package integration

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/klauspost/compress/snappy"
	"github.com/prometheus/prometheus/prompb"

	"github.com/nodedb/nodedb/node/nodetest"
)

// epoch is when the tests' samples begin, in seconds.
const epoch = 1_700_000_000

// prometheusClient sends requests to one node.
type prometheusClient struct {
	t    *testing.T
	url  string
	role string // and its password; "": none
}

func startPrometheus(t *testing.T, with ...nodetest.Option) (*nodetest.Cluster, prometheusClient) {
	t.Helper()
	cluster := nodetest.Start(t, with...)
	return cluster, prometheusClient{t: t, url: cluster.URL()}
}

// try returns a response as "STATUS BODY". Headers are names and values in turn.
func (c prometheusClient) try(method, path string, body []byte, headers ...string) (string, error) {
	r, err := http.NewRequestWithContext(c.t.Context(), method, c.url+path, bytes.NewReader(body))
	if err != nil {
		return "", err
	}
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	if c.role != "" {
		r.SetBasicAuth(c.role, c.role)
	}
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		return "", err
	}
	text, err := io.ReadAll(response.Body)
	return strings.TrimSpace(fmt.Sprintf("%d %s", response.StatusCode, text)), errors.Join(err, response.Body.Close())
}

func (c prometheusClient) send(method, path string, body []byte, headers ...string) string {
	c.t.Helper()
	answer, err := c.try(method, path, body, headers...)
	if err != nil {
		c.t.Fatal(err)
	}
	return answer
}

func formOf(parameters []string) string {
	form := url.Values{}
	for i := 0; i < len(parameters); i += 2 {
		form.Add(parameters[i], parameters[i+1])
	}
	return form.Encode()
}

// get asks an endpoint below /api/v1/. Parameters are names and values in turn.
func (c prometheusClient) get(endpoint string, parameters ...string) string {
	c.t.Helper()
	return c.send(http.MethodGet, "/api/v1/"+endpoint+"?"+formOf(parameters), nil)
}

func (c prometheusClient) post(endpoint string, parameters ...string) string {
	c.t.Helper()
	return c.send(http.MethodPost, "/api/v1/"+endpoint, []byte(formOf(parameters)),
		"Content-Type", "application/x-www-form-urlencoded")
}

// instant evaluates a query some seconds after epoch.
func (c prometheusClient) instant(query string, seconds int) string {
	c.t.Helper()
	return c.post("query", "query", query, "time", fmt.Sprint(epoch+seconds))
}

func (c prometheusClient) encode(r *prompb.WriteRequest) []byte {
	c.t.Helper()
	message, err := r.Marshal()
	if err != nil {
		c.t.Fatal(err)
	}
	return snappy.Encode(nil, message)
}

func (c prometheusClient) writeBody(parameters string, body []byte) string {
	c.t.Helper()
	return c.send(http.MethodPost, "/api/v1/write"+parameters, body,
		"Content-Type", "application/x-protobuf", "Content-Encoding", "snappy")
}

func (c prometheusClient) write(series ...prompb.TimeSeries) string {
	c.t.Helper()
	return c.writeTo("", series...)
}

func (c prometheusClient) writeTo(keyspace string, series ...prompb.TimeSeries) string {
	c.t.Helper()
	return c.writeBody("?keyspace="+keyspace, c.encode(&prompb.WriteRequest{Timeseries: series}))
}

// want checks that an answer has some parts, in order. An ellipsis separates them.
func (c prometheusClient) want(answer, parts string) {
	c.t.Helper()
	rest := answer
	for part := range strings.SplitSeq(parts, "…") {
		var found bool
		if _, rest, found = strings.Cut(rest, part); !found {
			c.t.Errorf("got  %.900s\nwant %s", answer, parts)
			return
		}
	}
}

// seriesOf returns a series with a value every ten seconds from epoch. name is like "metric label=value …".
func seriesOf(name string, values ...float64) (s prompb.TimeSeries) {
	for pair := range strings.FieldsSeq(name) {
		label, value, named := strings.Cut(pair, "=")
		if !named {
			label, value = "__name__", pair
		}
		s.Labels = append(s.Labels, prompb.Label{Name: label, Value: value})
	}
	for i, v := range values {
		s.Samples = append(s.Samples, prompb.Sample{Timestamp: (epoch + 10*int64(i)) * 1000, Value: v})
	}
	return s
}
