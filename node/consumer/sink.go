package consumer

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"time"
)

// SinkOptions say how to reach a sink.
type SinkOptions struct {
	URL string
	// Topic is Kafka's topic, unless the URL names one.
	Topic string
	// Username and Secret log in. A webhook gets a Secret without a Username as a bearer token.
	Username, Secret string
	SASL             string      // Kafka's mechanism; "": PLAIN
	TLS              *tls.Config // nil: the system's CAs, and no client certificate
	MaxRecord        int         // bytes of a Kafka record; 0: Kafka's default
}

// NamedSink is a sink outside the process.
type NamedSink interface {
	Sink
	// Name tells the sink from others, and has no secrets. It is the default name of the consumer.
	Name() string
}

// OpenSink checks the options, and connects to nothing yet. Its errors do not repeat the URL, which may be a secret.
func OpenSink(o SinkOptions) (NamedSink, error) {
	scheme, rest, _ := strings.Cut(o.URL, "://")
	hosts, _, _ := strings.Cut(rest, "/")
	switch {
	case strings.Contains(hosts, "@"):
		return nil, errors.New("the URL must not contain a login; use --sink-username and --sink-secret-file")
	case o.TLS != nil && (scheme == "http" || scheme == "kafka"):
		return nil, fmt.Errorf("%s:// does not use TLS; use https:// or kafka+tls://", scheme)
	case o.Username != "" && o.Secret == "":
		return nil, errors.New("--sink-username requires a password in --sink-secret-file or NODEDB_SINK_SECRET")
	case scheme == "http" || scheme == "https":
		return newWebhook(o)
	case scheme == "kafka" || scheme == "kafka+tls":
		return newKafka(o, scheme == "kafka+tls", rest)
	}
	return nil, errors.New("expected a URL that begins with kafka://, kafka+tls://, https:// or http://")
}

// Printer is the sink that writes a line for each event.
type Printer struct {
	Out  io.Writer
	JSON bool // the whole envelope, not a summary

	schema []byte // of the last event
}

func (*Printer) String() string { return "standard output" }

// Close implements Sink.
func (*Printer) Close() {}

// writeGrace is how long a write may take after the command was interrupted.
const writeGrace = time.Second

// Send implements Sink. A write to a full pipe cannot be interrupted, so it is left to end with the process.
func (p *Printer) Send(ctx context.Context, events []Event) error {
	var text bytes.Buffer
	for i := range events {
		if p.JSON {
			text.Write(events[i].following(p.schema))
			p.schema = events[i].Schema
		} else {
			summarize(&text, &events[i])
		}
		text.WriteByte('\n')
	}
	written := make(chan error, 1)
	go func() {
		_, err := p.Out.Write(text.Bytes())
		if err != nil {
			err = permanent{err}
		}
		written <- err
	}()
	select {
	case err := <-written:
		return err
	case <-ctx.Done():
	}
	select {
	case err := <-written:
		return err
	case <-time.After(writeGrace):
		return ctx.Err()
	}
}

var opNames = map[string]string{"c": "INSERT", "u": "UPDATE", "d": "DELETE", "t": "TRUNCATE", "r": "SNAPSHOT"}

// summarize writes an event's time, its operation, and what it wrote or deleted.
func summarize(out *bytes.Buffer, e *Event) {
	var c struct {
		Before, After, Elements, Range, TTL json.RawMessage
		TsMs                                int64 `json:"ts_ms"`
	}
	_ = json.Unmarshal(e.JSON, &c) // the source has parsed it
	fmt.Fprintf(out, "%s  %s", time.UnixMilli(c.TsMs).UTC().Format("2006-01-02T15:04:05.000Z"), opNames[e.Op])
	labels := []string{"", "", "elements ", "range ", "ttl "}
	for i, part := range []json.RawMessage{c.Before, c.After, c.Elements, c.Range, c.TTL} {
		if len(part) > 0 && string(part) != "null" {
			fmt.Fprintf(out, "  %s%s", labels[i], terminalControls.ReplaceAllFunc(part, escapeRune))
		}
	}
}

// terminalControls are the control characters that JSON leaves as they are.
var terminalControls = regexp.MustCompile(`[\x7f-\x9f]`)

func escapeRune(text []byte) []byte { return fmt.Appendf(nil, `\u%04x`, bytes.Runes(text)[0]) }

// untrusted makes the error of a certificate that cannot be verified permanent.
func untrusted(err error) error {
	if errors.As(err, new(*tls.CertificateVerificationError)) {
		return permanent{fmt.Errorf("%w. Check the host name, or give the CA with --sink-tls-ca", err)}
	}
	return err
}
