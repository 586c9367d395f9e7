package telemetry

import (
	"cmp"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"net/netip"
	"strings"

	"github.com/nodedb/nodedb/coordinator/trace"
	"github.com/nodedb/nodedb/query/activity"
)

// OTLP's numbers. Its JSON has ids in hexadecimal, and times as strings of ns since 1970.
const (
	kindServer  = 2
	statusError = 2
)

type object = map[string]any

type span struct {
	TraceID    string   `json:"traceId"`
	SpanID     string   `json:"spanId"`
	Parent     string   `json:"parentSpanId,omitempty"`
	Name       string   `json:"name"`
	Kind       int      `json:"kind"`
	Start      int64    `json:"startTimeUnixNano,string"`
	End        int64    `json:"endTimeUnixNano,string"`
	Attributes []object `json:"attributes,omitempty"`
	Events     []event  `json:"events,omitempty"`
	Status     object   `json:"status,omitempty"`
}

type event struct {
	At   int64  `json:"timeUnixNano,string"`
	Name string `json:"name"`
}

// attributes takes keys and values in turn, and leaves out the empty ones.
func attributes(pairs ...string) (all []object) {
	for i := 0; i < len(pairs); i += 2 {
		if pairs[i+1] != "" {
			all = append(all, object{"key": pairs[i], "value": object{"stringValue": pairs[i+1]}})
		}
	}
	return all
}

// withoutValues keeps the parameters that may leave the node. A text that never came to run is left out: any word of it may be a value without its quotes.
func withoutValues(s trace.Session) trace.Session {
	text := s.Parameters["query"]
	switch {
	case s.Unasked: // it has none
	case s.Failure != "" && len(s.Events) <= 1:
		text = ""
	default:
		text = activity.WithoutValues(text)
	}
	s.Parameters = map[string]string{"query": text, "consistency_level": s.Parameters["consistency_level"]}
	return s
}

// step cuts off what stands behind a colon: the text of an error, which may quote values.
func step(e *trace.Event) event {
	name, _, _ := strings.Cut(e.Activity, ": ")
	return event{e.At.UnixNano(), name}
}

// spansOf gives the coordinator's span, and below it one for each other node that told of its steps, by that node's clock.
func spansOf(s *trace.Session) map[netip.AddrPort]*span {
	id := func(n int) string { return fmt.Sprintf("%016x", binary.BigEndian.Uint64(s.ID[8:])+uint64(n)) }
	text, client := s.Parameters["query"], ""
	if s.Client.IsValid() {
		client = s.Client.Addr().Unmap().String()
	}
	verb, _, _ := strings.Cut(strings.ToUpper(text), " ")
	root := &span{TraceID: hex.EncodeToString(s.ID[:]), SpanID: id(0), Name: cmp.Or(verb, s.Request), Kind: kindServer, Start: s.StartedAt.UnixNano(), End: s.StartedAt.Add(s.Duration).UnixNano(),
		Attributes: attributes("db.system.name", "nodedb", "db.query.text", text, "cassandra.consistency.level", strings.ToLower(s.Parameters["consistency_level"]),
			"client.address", client, "error.type", s.Failure)}
	if s.Failure != "" {
		root.Status = object{"code": statusError}
	}
	all := map[netip.AddrPort]*span{s.Coordinator: root}
	for i := range s.Events {
		e := &s.Events[i]
		at := all[e.Source]
		if at == nil {
			at = &span{TraceID: root.TraceID, SpanID: id(len(all)), Parent: root.SpanID, Name: "replica", Kind: kindServer, Start: e.At.Add(-e.Elapsed).UnixNano()}
			all[e.Source] = at
		}
		at.Events, at.End = append(at.Events, step(e)), max(at.End, e.At.UnixNano())
	}
	return all
}

// message is an ExportTraceServiceRequest with a resource for each node. It also returns the number of spans.
func (e *Exporter) message(batch []trace.Session) (request object, count int) {
	byNode := map[netip.AddrPort][]*span{}
	for i := range batch {
		for node, s := range spansOf(&batch[i]) {
			byNode[node] = append(byNode[node], s)
			count++
		}
	}
	var resources []object
	for node, spans := range byNode {
		resources = append(resources, object{
			"resource":   object{"attributes": attributes("service.name", "nodedb", "service.namespace", e.o.Cluster, "service.instance.id", node.Addr().String())},
			"scopeSpans": []object{{"scope": object{"name": "nodedb", "version": e.o.Release}, "spans": spans}},
		})
	}
	return object{"resourceSpans": resources}, count
}
