package undo

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/coordinator/changes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

func newTable(t *testing.T) *schema.Table {
	catalog := schema.Empty()
	for _, change := range []*schema.Change{
		{Op: schema.CreateKeyspace, Keyspace: "ks", Class: "SimpleStrategy", Replication: map[string]string{"replication_factor": "1"}},
		{Op: schema.CreateTable, Keyspace: "ks", Name: "t", ID: [16]byte{1}, Columns: []schema.ColumnDef{
			{Name: "k", Type: "int", Kind: schema.PartitionKey},
			{Name: "a", Type: "text", Kind: schema.Regular}, {Name: "b", Type: "text", Kind: schema.Regular},
		}},
	} {
		var err error
		if catalog, _, err = catalog.Apply(change, catalog.Epoch+1); err != nil {
			t.Fatal(err)
		}
	}
	table, _ := catalog.Table("ks", "t")
	return table
}

// stepOf reads "truncate", "delete", or "insert" or "update" with values such as a=1.
func stepOf(t *schema.Table, text string, time int64) *changes.Step {
	step := &changes.Step{Position: changes.Position{Time: time, ID: row.ChangeID{Time: time}}}
	var b row.Builder
	words := strings.Fields(text)
	switch words[0] {
	case "truncate":
		step.Truncates = true
		return step
	case "delete":
		b.Delete(time)
	case "insert":
		b.Add(row.Cell{Column: row.Marker, Kind: row.Live, Timestamp: time})
	}
	for _, word := range words[1:] {
		name, value, _ := strings.Cut(word, "=")
		c, _ := t.Column(name)
		b.Add(row.Cell{Column: c.ID, Kind: row.Live, Timestamp: time, Value: []byte(value)})
	}
	step.Cells = b.Append(nil)
	return step
}

func TestUndoOfOneRow(t *testing.T) {
	for _, c := range []struct {
		sql     bool
		history string // the step with * is undone
		want    string // the action, and the row afterwards
	}{
		{false, "insert a=1 b=1; *update a=2", "update: a=1 b=1"},
		{false, "insert a=1; *update b=2", "update: a=1"},
		{false, "insert a=1 b=1; *delete", "restore: a=1 b=1"},
		{false, "insert a=1 b=1; *truncate", "restore: a=1 b=1"},
		{false, "*insert a=1", "delete:"},
		{false, "insert a=1; *update a=1", "skip: a=1"},
		// What was written since stays, also if it is the same value.
		{false, "insert a=1 b=1; *update a=2 b=2; update b=3", "update: a=1 b=3"},
		{false, "insert a=1; *update a=2; update a=2", "skip: a=2"},
		{false, "insert a=1; *update a=2; delete", "skip:"},
		{false, "insert a=1; *delete; truncate", "skip:"},
		// In SQL, a row that was inserted again is another row.
		{false, "insert a=1 b=1; *delete; insert a=2", "update: a=2 b=1"},
		{true, "insert a=1 b=1; *delete; insert a=2", "skip: a=2"},
	} {
		table := newTable(t)
		table.SQL = c.sql
		u, selected := &undoneRow{clustering: []byte{}}, &selection{sql: c.sql}
		for i, text := range strings.Split(c.history, "; ") {
			time := int64(100 + i)
			text, undone := strings.CutPrefix(text, "*")
			if undone {
				selected.from, selected.to = time, time
			}
			if err := u.take(stepOf(table, text, time), selected); err != nil {
				t.Fatal(err)
			}
		}
		if err := u.decide(&Access{Table: table}, 1, 1); err != nil { // this node's clock is behind the history
			t.Fatal(err)
		}
		after, err := row.Merge(nil, u.current, u.fragment)
		if err != nil {
			t.Fatal(err)
		}
		got := u.action + ":"
		for _, column := range table.Regulars {
			if cell, ok := row.View(after).Find(column.ID); ok && cell.LiveAt(1) {
				got += fmt.Sprintf(" %s=%s", column.Name, cell.Value)
			}
		}
		if got != c.want {
			t.Errorf("%s (SQL: %t): got %q, want %q", c.history, c.sql, got, c.want)
		}
	}
}

// An update of b writes a too, because they share an index.
func TestUndoSeesThroughRestatedValues(t *testing.T) {
	table := newTable(t)
	table.Indexes = []*schema.Index{{Sorted: true, Unique: &schema.Unique{Columns: []string{"a", "b"}}}}
	u := &undoneRow{clustering: []byte{}}
	for i, text := range []string{"insert a=1 b=1", "update a=2 b=1", "update a=2 b=3"} {
		if err := u.take(stepOf(table, text, int64(100+i)), &selection{from: 101, to: 101}); err != nil {
			t.Fatal(err)
		}
	}
	if err := u.decide(&Access{Table: table}, 1, 1); err != nil || u.action != ActionUpdate || u.reason != "" || len(u.changed) != 1 {
		t.Errorf("%s of %v (%s): %v", u.action, u.changed, u.reason, err)
	}
}

func TestANameSelectsItsChangeOrBurst(t *testing.T) {
	for _, c := range []struct {
		name          string
		time          int64
		node          uint32
		deletes, want bool
	}{
		{"100-a", 100, 0xa, false, true},
		{"100-a", 100, 0xa, true, true},
		{"100-a", 101, 0xa, false, false},
		{"100-a", 100, 0xb, false, false},
		{"100-a+5d", 105, 0xa, true, true},
		{"100-a+5d", 106, 0xa, true, false},
		{"100-a+5d", 103, 0xa, false, false},
		{"100-a+5w", 103, 0xa, false, true},
	} {
		s, err := parseSelection(newTable(t), &UndoRequest{Changes: []string{c.name}}, 1000, nil)
		if err != nil {
			t.Fatal(err)
		}
		step := &changes.Step{Position: changes.Position{Time: c.time, ID: row.ChangeID{Time: c.time, Node: c.node}}}
		if got := s.hasStep(step, c.deletes); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}
