package backup

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// suspect is a row that a replica has differently from the log at one watermark. The replica was read later, and may
// have any subset of the changes since, so each cell is judged by itself:
//
//   - A value is right if it is the expected one, or if a later change has written it.
//   - No value is right if none is expected, or if a later change has deleted it.
//
// The expected cells stay those of the first comparison. So a row that is written all the time is still checked, and a
// replica has only to reach that watermark.
type suspect struct {
	row.PrimaryKey
	expected, observed row.View
	written            map[[sha256.Size]byte]bool // the values of later changes, by cellSum
	deleted            map[cellPlace]bool         // the expected values that later changes have deleted

	// Set by judge.
	differences []difference
	older       bool // some cells are from before the log, and could not be judged
}

type cellPlace struct {
	column row.ColumnID
	path   string
}

func placeOf(c *row.Cell) cellPlace { return cellPlace{c.Column, string(c.Path)} }

func comparePlaces(a, b row.Cell) int {
	return cmp.Or(cmp.Compare(a.Column, b.Column), bytes.Compare(a.Path, b.Path))
}

func sameCell(a, b *row.Cell) bool {
	return a.Timestamp == b.Timestamp && a.Expiry == b.Expiry && bytes.Equal(a.Value, b.Value)
}

func cellSum(c *row.Cell) [sha256.Size]byte {
	return sha256.Sum256(append(fmt.Appendf(nil, "%d %d %d %x ", c.Column, c.Timestamp, c.Expiry, c.Path), c.Value...))
}

type difference struct {
	kind   string
	column row.ColumnID
	behind bool // a replica that has missed a write would show the same
}

// cellRules say which cells of a row a query would show.
type cellRules struct {
	hidden row.Hidden
	loose  map[row.ColumnID]func(a, b []byte) int
	now    int64 // Unix seconds
}

// live returns those cells, in the order of their places.
func (r *cellRules) live(v row.View) (cells []row.Cell) {
	x := r.hidden.Visible(v).Index()
	var outdated map[int]bool
	for i := range x.Len() {
		c := x.At(i)
		if i == 0 || x.Column(i-1) != c.Column {
			outdated = x.Outdated(c.Column, r.loose[c.Column])
		}
		if c.LiveAt(r.now) && !outdated[i] {
			cells = append(cells, c)
		}
	}
	return cells
}

// clone returns a suspect that keeps no page alive.
func (s *suspect) clone() *suspect {
	return &suspect{
		PrimaryKey: row.PrimaryKey{Token: s.Token, Key: bytes.Clone(s.Key), Clustering: bytes.Clone(s.Clustering), Static: s.Static},
		expected:   bytes.Clone(s.expected), observed: bytes.Clone(s.observed),
		written: map[[sha256.Size]byte]bool{}, deleted: map[cellPlace]bool{},
	}
}

// noteWritten accepts the values of a fragment.
func (s *suspect) noteWritten(fragment row.View) {
	x := fragment.Index()
	for i := range x.Len() {
		if c := x.At(i); c.Kind == row.Live {
			s.written[cellSum(&c)] = true
		}
	}
}

// noteChange takes a later change of the row's partition.
func (s *suspect) noteChange(m *row.Mutation, rules *cellRules) error {
	header, err := row.DecodeHeader(m.Header)
	if err != nil {
		return err
	}
	fragments, covering := [][]byte{s.expected, header.Static}, header.Deletion
	if !s.Static {
		fragments, covering = fragments[:1], header.Covering(s.Clustering)
		for _, e := range m.Rows {
			if bytes.Equal(e.Clustering, s.Clustering) {
				fragments = append(fragments, e.Fragment)
			}
		}
	}
	if len(fragments) == 1 && covering == row.NoDeletion {
		return nil
	}
	for _, fragment := range fragments[1:] {
		s.noteWritten(fragment)
	}
	merged, err := row.Merge(nil, fragments...)
	if err != nil {
		return err
	}
	left := rules.live(row.Shadow(nil, merged, covering))
	for _, c := range rules.live(s.expected) {
		if _, stays := slices.BinarySearchFunc(left, c, comparePlaces); !stays {
			s.deleted[placeOf(&c)] = true
		}
	}
	return nil
}

// judge finds the differences. Unless since is 0, the log lacks the writes up to that time.
func (s *suspect) judge(rules *cellRules, since int64) {
	s.differences, s.older = nil, false
	differs := func(kind string, c *row.Cell, behind, unprovable bool) {
		if unprovable && since != 0 && c.Timestamp <= since+schema.ClockMargin.Microseconds() {
			s.older = true
		} else {
			s.differences = append(s.differences, difference{kind, c.Column, behind})
		}
	}
	expected, observed := rules.live(s.expected), rules.live(s.observed)
	for i := range expected {
		c := &expected[i]
		if _, has := slices.BinarySearchFunc(observed, *c, comparePlaces); !has && !s.deleted[placeOf(c)] {
			differs(rowRemoved, c, true, true) // a tombstone from before the log may hide a backdated write
		}
	}
	for i := range observed {
		c := &observed[i]
		n, has := slices.BinarySearchFunc(expected, *c, comparePlaces)
		switch {
		case has && sameCell(c, &expected[n]), len(s.written) > 0 && s.written[cellSum(c)]:
		case has:
			differs(rowChanged, c, c.Timestamp < expected[n].Timestamp, c.Timestamp > expected[n].Timestamp)
		default:
			differs(rowUnexplained, c, true, true) // the replica may have missed a deletion
		}
	}
}

// mayBeBehind reports whether missed writes would explain all differences.
func (s *suspect) mayBeBehind() bool {
	return !slices.ContainsFunc(s.differences, func(d difference) bool { return !d.behind })
}
