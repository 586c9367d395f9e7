package history

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
)

// insertsPerName is how many inserts in a row want the same name.
const insertsPerName = 2

// uniques inserts rows with a UNIQUE name in SQL. Sessions race for new names, and also try names that were taken
// lately. At most one insert of a name succeeds, and only a name that may be taken is reported as a duplicate.
type uniques struct {
	suite *Suite
	users attempts // id, name
	drawn atomic.Int64
}

func (w *uniques) tables() []string {
	return []string{"CREATE TABLE IF NOT EXISTS " + w.suite.table("users") + " (id int PRIMARY KEY, name int UNIQUE)"}
}

func (w *uniques) prepare(context.Context, *Session) error { return nil }

func (w *uniques) step(ctx context.Context, s *Session) {
	name := int(w.drawn.Add(1) / insertsPerName)
	if taken := w.users.recent(s); taken != nil && s.rand.IntN(4) == 0 {
		name = taken[1]
	}
	id := w.users.begin(name)
	key := rowKey("uniques", id)
	r := s.do(ctx, key, s.transaction(fmt.Sprintf("INSERT INTO %s (id, name) VALUES (%d, %d)", w.suite.table("users"), id, name)))
	w.users.end(id, r.Outcome)
	var rivals []Outcome
	for _, other := range w.users.all() {
		if other.row[0] != id && other.row[1] == name && other.outcome != Refused {
			rivals = append(rivals, other.outcome)
		}
	}
	switch {
	case r.Outcome == Done && slices.Contains(rivals, Done):
		w.suite.violation("uniques", "twice", key, fmt.Sprintf("two inserts of the name %d were acknowledged", name))
	case r.Err != nil && strings.Contains(r.Err.Error(), "duplicate key") && len(rivals) == 0:
		w.suite.violation("uniques", "invented", key, fmt.Sprintf("the name %d is a duplicate, and no row can have it", name))
	}
}

func (w *uniques) final(ctx context.Context, s *Session) {
	r := s.insist(ctx, "final uniques", s.transaction("SELECT id, name FROM "+w.suite.table("users")))
	if r.Outcome != Done {
		w.suite.violation("uniques", RuleUnreadable, "final uniques", r.Err.Error())
		return
	}
	holders := map[int]int{} // ids by name
	for _, row := range w.users.compare(w.suite, "uniques", r.Rows, 2) {
		if other, taken := holders[row[1]]; taken {
			w.suite.violation("uniques", "twice", rowKey("uniques", row[0]), fmt.Sprintf("row %d has the name %d, too", other, row[1]))
		}
		holders[row[1]] = row[0]
	}
}
