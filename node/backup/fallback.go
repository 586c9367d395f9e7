package backup

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// nodeFailure is the failure of a request to one node, without which the backup may still succeed.
type nodeFailure struct {
	address string
	err     error
}

func (f *nodeFailure) Error() string { return f.err.Error() }
func (f *nodeFailure) Unwrap() error { return f.err }

func failureOf(address string, err error) error {
	if err == nil {
		return nil
	}
	return &nodeFailure{address, err}
}

// mayLeaveOut reports whether the backup goes on without a node whose request has failed.
func (t *taking) mayLeaveOut(err error) bool {
	if refusal, ok := errors.AsType[*remote.Refusal](err); ok {
		return refusal.Status >= http.StatusInternalServerError
	}
	return t.excludeDown
}

// leaveOut makes the backup rely on the other replicas of a node's ranges.
func (t *taking) leaveOut(address string, why error) {
	t.leftOut[address] = fmt.Sprintf("%s is left out (%v), so the backup lacks the writes that only this node has.", address, why)
}

func (t *taking) isLeftOut(hostID string) bool { return t.leftOut[t.members[hostID].Host] != "" }

// checkCoverage is that of the manifest. Without --exclude-down, the nodes that are down must not cost a table.
func (t *taking) checkCoverage(m *manifest) (uncovered []string, err error) {
	uncovered, err = m.checkCoverage(func(hostID string) bool {
		return t.isLeftOut(hostID) && !slices.Contains(t.absent, t.members[hostID].Host)
	})
	if t.unasked {
		m.Unsound = append(m.Unsound, uncovered...)
	}
	if err != nil && len(t.absent) > 0 {
		err = fmt.Errorf("%s is down, and %w. Start the nodes, or pass --exclude-down to back up the other tables",
			strings.Join(t.absent, " is down, "), err)
	}
	return uncovered, err
}

// leftOutNotes says why nodes are left out.
func (t *taking) leftOutNotes() []string { return slices.Sorted(maps.Values(t.leftOut)) }

// refusal is the error of a backup for which too few sound replicas are left. It is one line, for a node's log.
func (t *taking) refusal(why string) error {
	return errors.New(strings.Join(slices.Concat([]string{"no backup was made: " + why + "."}, t.notes, t.leftOutNotes()), " "))
}

// dropUnsound removes from a backup the nodes that are left out, and then the tables that could lack a write that was
// acknowledged at QUORUM. Restores and prunes then keep using the earlier backups of those tables.
func (t *taking) dropUnsound(m *manifest) error {
	m.Nodes = slices.DeleteFunc(m.Nodes, func(p part) bool { return t.isLeftOut(p.HostID) })
	m.Without = slices.Concat(t.without, slices.Sorted(maps.Keys(t.leftOut)))
	if m.Moved && len(t.leftOut) > 0 {
		return t.refusal("a node may have the only copy of moved ranges; pass --exclude-node to skip them")
	}
	tables, unsound := m.listedTables(), map[*schema.Table]bool{}
	for _, table := range tables {
		unsound[table] = m.coverageOf(table).noQuorum
	}
	for _, table := range tables {
		family := m.state.Catalog.WithCompanions([]*schema.Table{table})
		if slices.ContainsFunc(family, func(member *schema.Table) bool { return unsound[member] }) {
			for _, member := range family {
				m.dropTable(member)
			}
		}
	}
	if len(m.Tables) == 0 || len(m.Nodes) == 0 || len(m.Unsound) > 0 && t.allOrNothing {
		return t.refusal(fmt.Sprintf("most replicas of some rows of %.500s are down or damaged, so the backup could miss "+
			"acknowledged writes; try again when the nodes are up and have healed", strings.Join(m.Unsound, ", ")))
	}
	return nil
}

func (m *manifest) dropTable(t *schema.Table) {
	i := slices.Index(m.Tables, nameOf(t))
	if i < 0 {
		return
	}
	m.Tables = slices.Concat(m.Tables[:i], m.Tables[i+1:])
	m.Unsound = append(m.Unsound, nameOf(t))
	if m.Logs != nil && t.Log != nil {
		if i := slices.Index(m.Logs.Logs, logID(t)); i >= 0 {
			m.Logs.Logs = slices.Delete(m.Logs.Logs, i, i+1)
		}
	}
}

// reportFallbacks adds to the summary of a new backup what it has done without.
func (t *taking) reportFallbacks(m *manifest, s *Summary) {
	s.Notes = append(s.Notes, t.leftOutNotes()...)
	for _, a := range m.state.Absences {
		if n, member := m.state.Ring.Node(a.Host); member && a.Has(row.Owes) && !slices.Contains(m.Without, n.Address) {
			s.Notes = append(s.Notes, fmt.Sprintf("%s has not handed over the ranges that moved while it was down, so the "+
				"backup lacks the writes below QUORUM that only this node has there.", n.Address))
		}
	}
	for _, table := range m.listedTables() {
		s.Notes = append(s.Notes, m.coverageOf(table).notes...)
	}
	for _, address := range slices.Sorted(maps.Keys(t.damaged)) {
		for _, name := range t.damaged[address] {
			s.Damaged = append(s.Damaged, name+" on "+address)
		}
	}
	for _, name := range m.Unsound {
		s.Missing = append(s.Missing, "table "+name+", because most replicas of some of its rows are down or damaged")
	}
}
