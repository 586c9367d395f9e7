package prometheus_test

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

// client sends requests to one node.
type client struct {
	t    *testing.T
	url  string
	role string // and its password; "": none
}

func start(t *testing.T, with ...nodetest.Option) (*nodetest.Cluster, client) {
	t.Helper()
	cluster := nodetest.Start(t, with...)
	return cluster, client{t: t, url: cluster.URL()}
}

// try returns a response as "STATUS BODY". Headers are names and values in turn.
func (c client) try(method, path string, body []byte, headers ...string) (string, error) {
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

func (c client) send(method, path string, body []byte, headers ...string) string {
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
func (c client) get(endpoint string, parameters ...string) string {
	c.t.Helper()
	return c.send(http.MethodGet, "/api/v1/"+endpoint+"?"+formOf(parameters), nil)
}

func (c client) post(endpoint string, parameters ...string) string {
	c.t.Helper()
	return c.send(http.MethodPost, "/api/v1/"+endpoint, []byte(formOf(parameters)),
		"Content-Type", "application/x-www-form-urlencoded")
}

// instant evaluates a query some seconds after epoch.
func (c client) instant(query string, seconds int) string {
	c.t.Helper()
	return c.post("query", "query", query, "time", fmt.Sprint(epoch+seconds))
}

func (c client) encode(r *prompb.WriteRequest) []byte {
	c.t.Helper()
	message, err := r.Marshal()
	if err != nil {
		c.t.Fatal(err)
	}
	return snappy.Encode(nil, message)
}

func (c client) writeBody(parameters string, body []byte) string {
	c.t.Helper()
	return c.send(http.MethodPost, "/api/v1/write"+parameters, body,
		"Content-Type", "application/x-protobuf", "Content-Encoding", "snappy")
}

func (c client) write(series ...prompb.TimeSeries) string {
	c.t.Helper()
	return c.writeTo("", series...)
}

func (c client) writeTo(keyspace string, series ...prompb.TimeSeries) string {
	c.t.Helper()
	return c.writeBody("?keyspace="+keyspace, c.encode(&prompb.WriteRequest{Timeseries: series}))
}

// want checks that an answer has some parts, in order. An ellipsis separates them.
func (c client) want(answer, parts string) {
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
