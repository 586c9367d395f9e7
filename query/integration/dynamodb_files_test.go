package integration

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/query/client/load"
	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/query/client/unload"
	"github.com/nodedb/nodedb/query/formats"
)

func TestExportsAreLoadedAndUnloadedUnchanged(t *testing.T) {
	s := startDynamoDB(t)
	s.create("things", "N", "B", "")
	good := []string{
		`{"Item":{"c":{"B":"AP8="},"p":{"N":"-1.5"},"s":{"S":"a\u0000\n"},"t":{"BS":["AA==","AQ=="]}}}`,
		`{"Item":{"c":{"B":"AP8="},"m":{"M":{"l":{"L":[{"NULL":true},{"NS":["1","2"]}]}}},"p":{"N":"1000"}}}`,
	}
	bad := []string{`{"Item":{"c":{"B":"AP8="},"p":{"S":"1"}}}`, `{"Item":{"p":{"N":"2"}}}`, `{"p":2}`, `{"Item":{"p":{"N":"x"}}}`, `{"Item":`}
	var rejected []string
	summary, err := load.Run(t.Context(), load.Options{
		Hosts: s.Hosts(), Table: "dynamo.things", Format: formats.DynamoDB, Name: "export.json",
		Input:    strings.NewReader(strings.Join(slices.Concat(good[:1], bad, good[1:]), "\n")),
		Rejected: func(r load.Reject) { rejected = append(rejected, r.Raw) },
	})
	if err != nil || summary.Rows != 2 || !slices.Equal(rejected, bad) {
		t.Fatalf("%v, %v; rejected %q", summary, err, rejected)
	}
	if _, got := s.try("GetItem", `{"TableName":"things","Key":{"p":{"N":"1e3"},"c":{"B":"AP8="}}}`); string(got) != good[1] {
		t.Errorf("GetItem gives %s", got)
	}
	s.Exec("INSERT INTO dynamo.things (pk, sk) VALUES (7, 0x01)")
	want := append(good, `{"Item":{"c":{"B":"AQ=="},"p":{"N":"7"}}}`)
	var out bytes.Buffer
	o := unload.Options{To: session.Options{Hosts: s.Hosts()}, Keyspace: "dynamo", Table: "things", Format: formats.DynamoDB}
	_, err = unload.Run(t.Context(), o, &out)
	if got := strings.Fields(out.String()); err != nil || !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) {
		t.Errorf("unloaded %s, %v", &out, err)
	}
	s.Exec(`INSERT INTO dynamo.things (pk, sk, item) VALUES (8, 0x01, '{"s": "` + strings.Repeat("x", 400<<10) + `"}')`)
	if _, err := unload.Run(t.Context(), o, &out); err == nil || !strings.Contains(err.Error(), `{"c":{"B":"AQ=="},"p":{"N":"8"}}`) {
		t.Errorf("an item that load would reject is unloaded with the error %v", err)
	}
	o.Format = formats.CSV
	if summary, err := unload.Run(t.Context(), o, &out); err != nil || !strings.Contains(summary.Note, "--format dynamodb") {
		t.Errorf("CSV has the note %q, %v", summary.Note, err)
	}
}
