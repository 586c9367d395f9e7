package history

import (
	"fmt"
	"slices"
	"sync"
)

// attempts records inserts of rows that nothing changes or deletes. A row is a few numbers, and the first is its id.
// It is safe for concurrent use.
type attempts struct {
	mu    sync.Mutex
	byID  []attempt
	acked []int // ids, in the order of their acknowledgements
}

type attempt struct {
	row     []int
	outcome Outcome
}

// recently is how many acknowledged rows count as recent. A fault is most likely to lose these.
const recently = 8

// begin records an insert whose outcome is not known yet, and returns the id of its row.
func (a *attempts) begin(values ...int) (id int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	id = len(a.byID)
	a.byID = append(a.byID, attempt{append([]int{id}, values...), Unknown})
	return id
}

func (a *attempts) end(id int, outcome Outcome) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.byID[id].outcome = outcome
	if outcome == Done {
		a.acked = append(a.acked, id)
	}
}

// recent draws a row that was acknowledged lately. It is nil if none has been.
func (a *attempts) recent(s *Session) []int {
	back := s.rand.IntN(recently)
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.acked) == 0 {
		return nil
	}
	return a.byID[a.acked[max(0, len(a.acked)-1-back)]].row
}

// all returns the attempts so far.
func (a *attempts) all() []attempt {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Clone(a.byID)
}

// compare reports each difference between all rows of a table and what the sessions were told. It returns the rows
// that some session has sent.
func (a *attempts) compare(s *Suite, workload string, rows []string, columns int) (known [][]int) {
	all := a.all()
	found := make([]bool, len(all))
	for _, text := range rows {
		row, ok := integers(text, columns)
		if !ok || row[0] < 0 || row[0] >= len(all) || !slices.Equal(row, all[row[0]].row) || found[row[0]] {
			s.violation(workload, "invented", workload, fmt.Sprintf("%q was never written, or is there twice", text))
			continue
		}
		found[row[0]] = true
		known = append(known, row)
	}
	for id, sent := range all {
		switch {
		case sent.outcome == Done && !found[id]:
			s.violation(workload, "lost", rowKey(workload, id), fmt.Sprintf("%v was acknowledged, and is missing", sent.row))
		case sent.outcome == Refused && found[id]:
			s.violation(workload, "refused", rowKey(workload, id), fmt.Sprintf("%v was refused, and is there", sent.row))
		}
	}
	return known
}

func rowKey(workload string, id int) string { return fmt.Sprintf("%s %d", workload, id) }
