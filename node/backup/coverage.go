package backup

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/dustin/go-humanize/english"

	"github.com/nodedb/nodedb/node/backup/snapshot"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage/lostspan"
)

// coverage says what a backup may lack of a table, because parts are absent or have lost spans. A write that was
// acknowledged at QUORUM is on a majority of its replicas, so the backup has it unless a majority lacks its token.
type coverage struct {
	partial       bool   // some replica lacks some token
	noReplica     bool   // all replicas lack some token
	noQuorum      bool   // a majority of the replicas lack some token
	noLocalQuorum string // a datacenter in which a majority of the replicas lack some token
	uncut         bool   // for some token, no majority is both sound and in the cut of transactions
	notes         []string
}

// listedTables returns the tables in m.Tables.
func (m *manifest) listedTables() []*schema.Table {
	tables, _ := m.state.Catalog.TablesNamed(m.Tables) // the snapshots took the names from this catalog
	return tables
}

func (m *manifest) coverageOf(t *schema.Table) (c coverage) {
	if t.Options.Memory { // no backup has its rows
		return c
	}
	parts, starts := map[string]*part{}, []vnodes.Token{vnodes.MinToken}
	for i := range m.Nodes {
		p := &m.Nodes[i]
		if !m.supplies(p, t) {
			continue
		}
		parts[p.HostID] = p
		lost := map[snapshot.LostSpan]bool{}
		for _, s := range p.Lost {
			if s.Storage == t.Storage {
				lost[s] = true
				starts = append(starts, s.First, max(s.Last, s.Last+1))
			}
		}
		if len(lost) > 0 {
			c.notes = append(c.notes, fmt.Sprintf("The copy of %s from %s lacks %s because of damage. "+
				"Only other replicas can supply those rows.", t.FullName(), p.Address, english.Plural(len(lost), "token range", "")))
		}
	}
	if len(starts) == 1 && len(m.Without) == 0 {
		return c
	}
	slices.Sort(starts)
	ranges, last := rangesOf(m.state, t), vnodes.MaxToken
	for _, first := range slices.Backward(slices.Compact(starts)) { // a part lacks all tokens of such a piece, or none
		c.addPiece(m, lostspan.Span{Storage: t.Storage, First: first, Last: last}, parts, ranges)
		last = first - 1
	}
	if c.noLocalQuorum != "" && !c.noQuorum {
		c.notes = append(c.notes, fmt.Sprintf("%s may lack writes that were acknowledged at LOCAL_QUORUM in %s.",
			t.FullName(), c.noLocalQuorum))
	}
	if c.uncut && !c.noQuorum && !t.MayGetPlainWrites() {
		c.notes = append(c.notes, t.FullName()+" may have parts of transactions that committed while the backup began.")
	}
	return c
}

func (c *coverage) addPiece(m *manifest, piece lostspan.Span, parts map[string]*part, ranges []vnodes.RangeReplicas) {
	sound := map[string]bool{}
	for host, p := range parts {
		sound[host] = !slices.ContainsFunc(p.Lost, func(s snapshot.LostSpan) bool {
			return s.Storage == piece.Storage && s.First <= piece.First && piece.First <= s.Last
		})
	}
	isExcluded := func(n *vnodes.Node) bool { return slices.Contains(m.WithoutDatacenters, n.DC) }
	for _, r := range ranges {
		if len(piece.Within(r.Range)) == 0 {
			continue
		}
		if m.Moved { // any node that no longer owns the range may have had the only copy of a row
			former := maps.Clone(sound)
			for _, n := range r.Replicas.Old {
				delete(former, n.ID.String())
			}
			c.noQuorum = c.noQuorum || slices.Contains(slices.Collect(maps.Values(former)), false)
			continue
		}
		c.partial = c.partial || slices.ContainsFunc(r.Replicas.Old, func(n *vnodes.Node) bool { return !sound[n.ID.String()] })
		owners := slices.DeleteFunc(slices.Clone(r.Replicas.Old), isExcluded)
		if len(owners) == 0 {
			continue
		}
		counted, have, cut := r.Replicas.Datacenters().Counted(owners), 0, 0
		for _, n := range counted {
			if host := n.ID.String(); sound[host] {
				if have++; !parts[host].Uncut {
					cut++
				}
			}
		}
		c.noReplica = c.noReplica || !slices.ContainsFunc(owners, func(n *vnodes.Node) bool { return sound[n.ID.String()] })
		c.noQuorum = c.noQuorum || 2*have < len(counted)
		c.uncut = c.uncut || 2*cut <= len(counted)
		c.noLocalQuorum = cmp.Or(c.noLocalQuorum, withoutQuorum(owners, sound))
	}
}

// judge reports what the rows that were read from a backup may lack. It fails if some tokens have no sound replica.
func (r *reading) judge(m *manifest) error {
	var lost []string
	for _, t := range r.tablesOf(m) {
		if r.skipped[t] {
			continue
		}
		c := m.coverageOf(t)
		r.fallbacks = append(r.fallbacks, c.notes...)
		if c.noReplica {
			lost = append(lost, nameOf(t))
		} else if c.noQuorum {
			r.atRisk = append(r.atRisk, fmt.Sprintf("writes to %s that only damaged or absent replicas had, "+
				"which may include writes acknowledged at QUORUM", t.FullName()))
		}
	}
	if len(lost) > 0 {
		return fmt.Errorf("backup %s has no sound replica of some rows of %s: name only the other tables, or choose "+
			"another backup with --id\n%s", m.ID, strings.Join(lost, ", "), strings.Join(r.fallbacks, "\n"))
	}
	return nil
}
