package undo

import (
	"strings"
	"testing"

	"github.com/nodedb/nodedb/coordinator/changes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

func TestPositionsAfterTruncations(t *testing.T) {
	history := []schema.History{{Base: 2, Until: 10}, {Base: 3, Until: 20}, {Base: 4}}
	table := &schema.Table{Log: &schema.ChangeLog{History: history}}
	for _, c := range []struct {
		former, storage row.StorageID
		key             string
		truncates       bool
		want, refusal   string
	}{
		{former: 4, storage: 4, key: "k", want: "19-a"},
		{former: 2, storage: 3, want: "10-0"},
		{former: 3, storage: 4, want: "20-0"},
		{former: 3, storage: 4, key: "k", truncates: true, want: "20-0"}, // the writer's clock is behind
		{former: 3, storage: 4, key: "k", refusal: ": 20-0 (TRUNCATE), 19-a (the next write)"},
		{former: 2, storage: 4, refusal: ": 10-0 (TRUNCATE), 20-0 (TRUNCATE)"},
		{former: 1, storage: 2, refusal: "not in the history"},
	} {
		e := loggedEvent{decoded: row.Mutation{Storage: c.storage, Key: []byte(c.key)}}
		e.Former, e.ID = c.former, row.ChangeID{Time: 19, Node: 10, Seq: 1}
		id, err := e.candidates(table).choose(table, "P", c.truncates)
		if err == nil && changes.NameOf(id) != c.want || err != nil && (c.want != "" || !strings.Contains(err.Error(), c.refusal)) {
			t.Errorf("%+v: got %s, %v", c, changes.NameOf(id), err)
		}
	}
}
