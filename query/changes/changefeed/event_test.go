package changefeed

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/coordinator/changes"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

func newTable(t *testing.T) *schema.Table {
	catalog := schema.Empty()
	for _, change := range []*schema.Change{
		{Op: schema.CreateKeyspace, Keyspace: "ks", Class: "SimpleStrategy", Replication: map[string]string{"replication_factor": "1"}},
		{Op: schema.CreateTable, Keyspace: "ks", Name: "t", ID: [16]byte{1}, Columns: []schema.ColumnDef{
			{Name: "k", Type: "text", Kind: schema.PartitionKey}, {Name: "c", Type: "int", Kind: schema.Clustering},
			{Name: "s", Type: "set<text>", Kind: schema.Regular}, {Name: "v", Type: "text", Kind: schema.Regular},
		}},
	} {
		var err error
		if catalog, _, err = catalog.Apply(change, catalog.Epoch+1); err != nil {
			t.Fatal(err)
		}
	}
	table, _ := catalog.Table("ks", "t")
	table.Log = &schema.ChangeLog{Storage: 9}
	return table
}

// mutationOf writes cells to the row ('p', 1).
func mutationOf(t *testing.T, table *schema.Table, header *row.Header, cells ...row.Cell) *row.Mutation {
	m := &row.Mutation{Key: []byte("p")}
	if header != nil {
		m.Header = header.Append(nil)
	}
	clustering, err := table.AppendClustering(nil, [][]byte{types.AppendInt32(nil, 1)})
	if err != nil {
		t.Fatal(err)
	}
	var b row.Builder
	for _, c := range cells {
		b.Add(c)
	}
	if cells != nil {
		m.Rows = []row.Entry{{Clustering: clustering, Fragment: b.Append(nil)}}
	}
	return m
}

// encode returns the events of a change from a part on, as a consumer decodes them.
func encode(t *testing.T, table *schema.Table, masks map[string]*plan.Expr, m *row.Mutation, from uint32) (events []Event) {
	e := newEncoder(table, masks, func(line Line) error {
		events = append(events, Event{})
		return json.Unmarshal(line.JSON, &events[len(events)-1])
	})
	e.change.Position, e.part, e.skip = changes.EndOf(50), 1, from
	e.mutation(m)
	if e.endChange(); e.err != nil {
		t.Fatal(e.err)
	}
	return events
}

func summary(events []Event) string {
	var list []string
	for _, e := range events {
		text := fmt.Sprint(e.Op, " ", e.Scope, " at ", e.Timestamp, " ", e.After, " ", e.Elements)
		if e.TTL != 0 {
			text += fmt.Sprint(" ttl ", e.TTL)
		}
		list = append(list, strings.NewReplacer(" map[]", "", "map", "").Replace(text))
	}
	return strings.Join(list, "; ")
}

func TestEventsOfAMutation(t *testing.T) {
	table := newTable(t)
	s, v := table.Regulars[0].ID, table.Regulars[1].ID
	marker := row.Cell{Column: row.Marker, Kind: row.Live, Timestamp: 10}
	value := row.Cell{Column: v, Kind: row.Live, Timestamp: 10, Value: []byte("x")}
	later, expiring := value, value
	later.Timestamp, expiring.TTL, expiring.Expiry = 11, 60, 1000
	element := row.Cell{Column: s, Kind: row.Live, Timestamp: 10, Path: []byte("e")}
	cleared := row.Cell{Column: s, Kind: row.ComplexTombstone, Timestamp: 9}
	of := func(cells ...row.Cell) *row.Mutation { return mutationOf(t, table, nil, cells...) }
	for want, m := range map[string]*row.Mutation{
		"c row at 10 [c:1 k:p v:x]":                        of(marker, value),
		"u row at 10 [c:1 k:p v:x] ttl 60":                 of(expiring),
		"u row at 10 [c:1 k:p v:<nil>]":                    of(row.Cell{Column: v, Kind: row.Tombstone, Timestamp: 10}),
		"c row at 10 [c:1 k:p]; u row at 11 [c:1 k:p v:x]": of(marker, later),
		"u row at 10 [c:1 k:p] [s:{false [e] []}]":         of(element),
		"u row at 10 [c:1 k:p s:[e]] [s:{true [e] []}]":    of(cleared, element),
		"": of(row.Cell{Column: 99, Kind: row.Live, Timestamp: 10}), // of a dropped column
		"d partition at 10; u row at 11 [c:1 k:p v:x]": mutationOf(t, table, &row.Header{Deletion: 10}, marker, later),
	} {
		if got := summary(encode(t, table, nil, m, 0)); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

func TestAMaskHidesValuesAndElements(t *testing.T) {
	table := newTable(t)
	mask, err := plan.DefaultOf(&schema.Column{Type: types.VarcharType, Declaration: schema.Declaration{Default: "'***'"}})
	if err != nil {
		t.Fatal(err)
	}
	m := mutationOf(t, table, nil,
		row.Cell{Column: table.Regulars[0].ID, Kind: row.Live, Timestamp: 10, Path: []byte("secret")},
		row.Cell{Column: table.Regulars[1].ID, Kind: row.Live, Timestamp: 10, Value: []byte("secret")})
	got := summary(encode(t, table, map[string]*plan.Expr{"k": mask, "s": mask, "v": mask}, m, 0))
	if got != "u row at 10 [c:1 k:*** s:*** v:***]" {
		t.Errorf("got %s", got)
	}
}

func TestAConsumerResumesAfterAnyEvent(t *testing.T) {
	table := newTable(t)
	m := mutationOf(t, table, &row.Header{Deletion: 5}, row.Cell{Column: row.Marker, Kind: row.Live, Timestamp: 10},
		row.Cell{Column: table.Regulars[1].ID, Kind: row.Live, Timestamp: 11, Value: []byte("x")})
	all := encode(t, table, nil, m, 0)
	if len(all) != 3 {
		t.Fatalf("got %s", summary(all))
	}
	for i, e := range all {
		cursor, err := changes.ParseCursor(e.Position, changes.IdentityOf(table))
		if last := i == len(all)-1; err != nil || (cursor.Part == changes.WholeChange) != last {
			t.Fatalf("event %d has the part %d: %v", i, cursor.Part, err)
		} else if last {
			break
		}
		rest := encode(t, table, nil, m, cursor.Part+1)
		if !slices.EqualFunc(rest, all[i+1:], func(a, b Event) bool { return a.Position == b.Position }) {
			t.Errorf("after event %d come %s", i, summary(rest))
		}
	}
}

func TestASnapshotPositionIsReadBackUnlessItIsDamaged(t *testing.T) {
	table := newTable(t)
	from := changes.Cursor{Position: changes.EndOf(50)}
	cursor := string(from.AppendText(nil, changes.IdentityOf(table)))
	for _, scanned := range []vnodes.Boundary{vnodes.FirstBoundary, {Token: -1}, {Token: 1 << 62}} {
		text, f := snapshotPosition(cursor, scanned), &Feed{table: table}
		if err := f.parsePosition(text); err != nil || !f.snapshot || f.scanned != scanned || f.from != from {
			t.Errorf("%s gives %v and %v: %v", text, f.scanned, f.from, err)
		}
		for i := range text {
			if damaged := text[:i] + string(text[i]^1) + text[i+1:]; f.parsePosition(damaged) == nil {
				t.Errorf("%s is accepted", damaged)
			}
		}
	}
}

func TestEncodingsRequireWholeRows(t *testing.T) {
	for e, want := range map[Encoding]string{"": "<nil>", Flink: "whole rows", "avro": "expected debezium or flink"} {
		if got := fmt.Sprint(e.check(newTable(t))); !strings.Contains(got, want) {
			t.Errorf("the encoding %q gives %s", e, got)
		}
	}
}

func TestConnectKeySurvivesRenames(t *testing.T) {
	table := newTable(t)
	table.Log.KeyNames = []string{"first", "c"}
	const want = `{"type":"struct","optional":false,"name":"nodedb.Key","fields":[` +
		`{"field":"first","type":"string","optional":false},{"field":"c","type":"int32","optional":false}]}`
	if got := connectSchemas(table, Debezium.codecs(table, nil)).Key; string(got) != want {
		t.Errorf("the key's schema is %s", got)
	}
}

func TestSourceHasTheFieldsOfEveryConnector(t *testing.T) {
	e := newEncoder(newTable(t), nil, nil)
	e.addConnectorFields("1.2.3", "east")
	declared := string(connectSchemas(e.table, Debezium.codecs(e.table, nil)).Value)
	for name, value := range map[string]string{"version": "1.2.3", "name": "east", "db": e.table.Keyspace} {
		if !strings.Contains(string(e.source), fmt.Sprintf("%q:%q", name, value)) ||
			!strings.Contains(declared, fmt.Sprintf(`"field":%q`, name)) {
			t.Errorf("%s is missing from %s or from its schema", name, e.source)
		}
	}
}
