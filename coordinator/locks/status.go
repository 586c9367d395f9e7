package locks

import (
	"cmp"
	"encoding/binary"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/vnodes/row"
)

// Status is a lock that a session holds or waits for.
type Status struct {
	Owner Session
	Name  string // see Lock.Name
	Mode  Mode
	Since int64 // when the wait began, in microseconds; 0: the lock is granted
}

// Name identifies a lock.
func (l Lock) Name() string { return l.name }

// Advisory returns the application's name of an advisory lock.
func (s Status) Advisory() (name string, ok bool) {
	return strings.CutPrefix(s.Name, string(kindAdvisory))
}

// RowOf returns the table of a row lock.
func (s Status) RowOf() (table row.StorageID, ok bool) {
	if !isRow(s.Name) || len(s.Name) < 5 {
		return 0, false
	}
	return row.StorageID(binary.BigEndian.Uint32([]byte(s.Name[1:5]))), true
}

// Statuses lists the locks on all nodes that answer, except for the row locks that are granted. A lock with several
// hosts is listed once, and is granted if it waits at none of them.
func (s *Service) Statuses() (list []Status) {
	for _, a := range s.askAll(&request{Statuses: true}) {
		list = append(list, a.Statuses...)
	}
	order := func(a, b Status) int {
		return cmp.Or(a.Owner.ID.compare(b.Owner.ID), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Mode, b.Mode))
	}
	slices.SortFunc(list, func(a, b Status) int { return cmp.Or(order(a, b), cmp.Compare(b.Since, a.Since)) })
	return slices.CompactFunc(list, func(a, b Status) bool { return order(a, b) == 0 })
}

func (t *table) statuses() (list []Status) {
	t.mu.Lock()
	defer t.unlock()
	listed := func(c *claim) bool { return c.waiting() || len(c.Names) == 1 && !isRow(c.Names[0]) && c.refused == nil }
	for _, c := range t.sorted(listed) {
		if c.waiting() {
			list = append(list, Status{c.Owner, c.Names[c.next], c.Mode, c.Since})
		} else {
			list = append(list, Status{c.Owner, c.Names[0], c.Mode, 0})
		}
	}
	return list
}
