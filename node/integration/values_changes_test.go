package integration

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/node/consumer"
	"github.com/nodedb/nodedb/query/client/credentials"
)

var changeRoutes = []route{
	{"changes", func(t *trial) {
		members, _ := t.changes("")
		for s, member := range members {
			t.expectJSON(s, member)
		}
	}},
	{"changes_encoded", (*trial).encodedChanges},
}

type event struct {
	After  object
	Nulled []string
}

// changes returns each sample's value in its event, and Kafka Connect's schema of each column if there is one.
func (t *trial) changes(encoding string) (members map[*sample]json.RawMessage, schemas []json.RawMessage) {
	var out bytes.Buffer
	_, err := consumer.Run(t.Context(), consumer.Options{
		Nodes:    consumer.NewNodes(remote.New(t.Nodes[0].Endpoints().HTTP, 0, credentials.Me{}, http.DefaultClient)),
		Keyspace: string(t.in), Table: "source", From: "earliest", Until: t.filled, Encoding: encoding,
		Sink: &consumer.Printer{Out: &out, JSON: true}, Say: t.Logf,
	})
	must(t.T, err)
	var rows []object
	for text := range bytes.Lines(out.Bytes()) {
		var line struct {
			event
			Payload event
			Schema  struct {
				Fields []struct{ Fields []json.RawMessage }
			}
		}
		if must(t.T, json.Unmarshal(text, &line)); encoding == "debezium" {
			line.event, schemas = line.Payload, line.Schema.Fields[1].Fields[1:] // of after, without id
		}
		if s := t.sampleOf(string(line.After["id"])); slices.Contains(line.Nulled, s.name) {
			t.refused[s] = true
		}
		rows = append(rows, line.After)
	}
	return t.members(rows), schemas
}

// encodedChanges compares the events with a file of values that Kafka Connect's JsonConverter and Flink's JSON format
// are known to read. A line has Debezium's value, and then Flink's if it differs.
func (t *trial) encodedChanges() {
	debezium, schemas := t.changes("debezium")
	flink, _ := t.changes("flink")
	var lines []string
	for i, c := range t.columns {
		short := strings.NewReplacer(`"field":"`+c.name+`",`, "", `,"optional":true`, "", `,"version":1`, "", `"`, "")
		lines = append(lines, c.declared+" is "+short.Replace(string(schemas[i])))
		for _, s := range without(t.samples, func(s *sample) bool { return s.column != c }) {
			line := fmt.Sprintf("  %s: %s", s, debezium[s])
			if !bytes.Equal(flink[s], debezium[s]) {
				line += " | " + string(flink[s])
			}
			lines = append(lines, line)
		}
	}
	expectGolden(t.T, "changes_"+string(t.in), lines)
}
