package history

import (
	"context"
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/coordinator/consistency"
)

// local inserts rows at LOCAL_QUORUM, whatever the suite's level is, so it goes on on both sides of a cut between
// datacenters. No other datacenter has to see such a row at once, so only the final read, at ALL, looks for it.
// Negative ids are left to the test itself.
type local struct {
	suite *Suite
	rows  attempts // id, session
}

func (w *local) tables() []string {
	return []string{"CREATE TABLE IF NOT EXISTS " + w.suite.table("local") + " (id int PRIMARY KEY, session int)"}
}

func (w *local) prepare(context.Context, *Session) error { return nil }

func (w *local) step(ctx context.Context, s *Session) {
	id := w.rows.begin(s.id)
	insert := fmt.Sprintf("INSERT INTO %s (id, session) VALUES (%d, %d)", w.suite.table("local"), id, s.id)
	w.rows.end(id, s.writeAt(ctx, rowKey("local", id), insert, consistency.LocalQuorum))
}

func (w *local) final(ctx context.Context, s *Session) {
	r := s.insist(ctx, "final local", &Statement{CQL: "SELECT id, session FROM " + w.suite.table("local"), Level: consistency.All})
	if r.Outcome != Done {
		w.suite.violation("local", RuleUnreadable, "final local", r.Err.Error())
		return
	}
	w.rows.compare(w.suite, "local", slices.DeleteFunc(r.Rows, func(row string) bool { return row[0] == '-' }), 2)
}
