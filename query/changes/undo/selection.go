package undo

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"regexp"
	"slices"
	"strconv"

	"github.com/nodedb/nodedb/coordinator/changes"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// selection is the changes to undo.
type selection struct {
	from, to  int64   // both inclusive
	names     []*name // nil: all changes of the period
	deletions bool
	clustered bool // else deleting a partition deletes one row
	sql       bool // it is a table of CREATE SCHEMA

	alone map[row.ChangeID]bool // the changes that belong to no burst, though they were made during one
	last  RecentChange          // the one that note has seen last

	// trace gets each selected step with the row before it, and may deselect the step. It may be nil.
	trace func(u *undoneRow, step *changes.Step, previous row.View, deletes bool) (selected bool)
}

// name is one change, or a burst: the changes of one kind that a node made up to a later time.
//
//	TIME-NODE, as changes.NameOf writes it    TIME-NODE+MICROSECONDS, and then the kind
type name struct {
	text  string
	first row.ChangeID
	last  int64
	kind  byte // 0 for one change
	found bool
}

// The kinds of burst.
const (
	burstOfDeletions byte = 'd' // of single rows
	burstOfWrites    byte = 'w'
)

// maxNames bounds the changes that an undo names.
const maxNames = 1000

// parseTime returns a time that is not in the future.
func parseTime(text string, now int64) (int64, error) {
	switch at, ok := plan.ParseTime(text, now); {
	case !ok:
		return 0, invalid("Invalid time %.80q: expected now, a duration such as -90m, or a time such as 2026-01-31T10:00:00Z", text)
	case at > now:
		return 0, invalid("The time %s is in the future", text)
	default:
		return at, nil
	}
}

func parsePeriod(fromText, toText string, now int64) (from, to int64, err error) {
	if from, err = parseTime(fromText, now); err != nil {
		return 0, 0, err
	}
	if to, err = parseTime(cmp.Or(toText, "now"), now); err == nil && to < from {
		err = invalid("The period ends at %s, before its start at %s", toText, fromText)
	}
	return from, to, err
}

func parseSelection(t *schema.Table, r *UndoRequest, now int64,
	changeAt func(position string) (row.ChangeID, error)) (_ *selection, err error) {
	s := &selection{from: now, to: now, deletions: r.Deletions, clustered: len(t.Clustering) > 0, sql: dialect.StrictWrites.On(t)}
	s.alone = map[row.ChangeID]bool{}
	if (len(r.Changes) == 0) == (r.From == "") || r.From == "" && r.To != "" {
		return nil, invalid("Name either the changes to undo, or the time from which all changes are undone")
	}
	if r.From != "" {
		s.from, s.to, err = parsePeriod(r.From, r.To, now)
		return s, err
	}
	if len(r.Changes) > maxNames {
		return nil, invalid("An undo can name at most %d changes; select more by their times", maxNames)
	}
	for _, text := range r.Changes {
		n := parseName(text)
		if n == nil {
			id, err := changeAt(text)
			if err != nil {
				return nil, err
			}
			n = &name{text: text, first: id, last: id.Time}
		}
		s.names, s.from = append(s.names, n), min(s.from, n.first.Time) // a late part of it may have any later time
	}
	return s, nil
}

var nameText = regexp.MustCompile(`^(\d{1,18})-([0-9a-f]{1,8})(?:\+(\d{1,18})([dw]))?$`)

// parseName returns nil for a text that is no name.
func parseName(text string) *name {
	parts := nameText.FindStringSubmatch(text)
	if parts == nil {
		return nil
	}
	at, _ := strconv.ParseInt(parts[1], 10, 64) // the pattern has checked them
	node, _ := strconv.ParseUint(parts[2], 16, 32)
	n := &name{text: text, first: row.ChangeID{Time: at, Node: uint32(node)}, last: at}
	if parts[3] != "" {
		long, _ := strconv.ParseInt(parts[3], 10, 64)
		n.last, n.kind = at+long, parts[4][0]
	}
	return n
}

// truncations returns the ids that a walk gives to the truncations in a table's history.
func truncations(t *schema.Table) (ids []row.ChangeID) {
	for _, h := range t.Log.History {
		if h.Until != 0 {
			ids = append(ids, row.ChangeID{Time: h.Until})
		}
	}
	return ids
}

// has reports whether the change at a position is selected, if its kind is. A kind of 0 stands for any.
func (s *selection) has(at changes.Position, kind byte) (selected bool) {
	if s.names == nil {
		return !at.ID.IsZero() && s.from <= at.Time && at.Time <= s.to
	}
	for _, n := range s.names {
		if at.ID.Node == n.first.Node && n.first.Time <= at.ID.Time && at.ID.Time <= n.last {
			n.found, selected = true, selected || kind == 0 || n.kind == 0 || n.kind == kind
		}
	}
	return selected
}

func (s *selection) hasBurst() bool {
	return slices.ContainsFunc(s.names, func(n *name) bool { return n.kind != 0 })
}

// hasStep reports whether a step of a row is selected. deletes says that it deletes the row.
func (s *selection) hasStep(step *changes.Step, deletes bool) bool {
	const inNoBurst = '-'
	kind := burstOfWrites
	if s.alone[row.ChangeID{Time: step.ID.Time, Node: step.ID.Node}] || deletes && step.Wide && s.clustered {
		kind = inNoBurst
	} else if deletes {
		kind = burstOfDeletions
	}
	return s.has(step.Position, kind) && (deletes || !s.deletions)
}

// note finds the changes that the list shows apart from the burst around them. One row's step cannot tell that, and the
// burst would undo a half of them.
func (s *selection) note(c *changes.Change, m *row.Mutation) error {
	if id := (row.ChangeID{Time: c.ID.Time, Node: c.ID.Node}); s.last.id != id {
		s.last = RecentChange{id: id}
	}
	err := s.last.count(m, s.clustered)
	if s.last.standsAlone() {
		s.alone[s.last.id] = true
	}
	return err
}

func (s *selection) checkFound(t *schema.Table) error {
	for _, n := range s.names {
		if !n.found {
			return invalid("The history of %s has no change %s", t.FullName(), n.text)
		}
	}
	return nil
}

// eachChange calls f with the changes of a period in the log, and with nil after each page.
func (t *Table) eachChange(ctx context.Context, log *schema.ChangeLog, from, to int64, f func(*changes.Change, *row.Mutation) error) error {
	for reader := t.Changes.Read(log, nil, changes.EndOf(from-1), to); ; {
		page, err := reader.Next(ctx)
		for i := 0; i < len(page.Events) && err == nil; i++ {
			var m row.Mutation
			if _, err = m.Decode(page.Events[i].Mutation); err == nil {
				err = f(&page.Events[i].Change, &m)
			}
		}
		if err == nil {
			err = f(nil, nil)
		}
		if err != nil || page.Done {
			return err
		}
	}
}

// What a partition and a slice cost beside their keys.
const partitionBytes, sliceBytes = 384, 64

var (
	// maxTargetBytes bounds the keys that an undo collects from the log. With more, it walks the whole table.
	maxTargetBytes = sizes.Vary("undo.maxTargetBytes", 32<<20, 256)
	// maxSlices is the most slices that are read of a partition. With more, it is walked as a whole.
	maxSlices = sizes.Vary("undo.maxSlices", 1024, 1)
)

var errManyTargets = errors.New("too many rows to look them up")

// targets returns the reads that have all rows of the selected changes. The log knows those, unless it is shorter than
// the history or the table was truncated.
func (r *run) targets(ctx context.Context) ([]storeapi.ReadSpec, error) {
	t, s := r.access.Table, r.selected
	wholeTable := []storeapi.ReadSpec{{Range: vnodes.Range{Start: vnodes.MinToken, End: vnodes.MaxToken}}}
	truncated := false
	for _, id := range truncations(t) {
		truncated = s.has(changes.Position{Time: id.Time, ID: id}, 0) || truncated
	}
	found := targetSet{reads: map[string]*storeapi.ReadSpec{}}
	hasBurst := s.hasBurst()
	err := r.eachChange(ctx, t.Log, s.from, s.to, func(c *changes.Change, m *row.Mutation) error {
		if c == nil {
			return r.showProgress()
		}
		if isMarker(m) || !s.has(c.Position, 0) {
			return nil
		}
		if hasBurst { // all its changes have to be seen, however many they are
			return cmp.Or(s.note(c, m), found.add(m, s.deletions))
		}
		if found.full() {
			return errManyTargets
		}
		return found.add(m, s.deletions)
	})
	expired := errors.As(err, new(*changes.ExpiredError))
	if expired && hasBurst {
		return nil, invalid("The change log of %s no longer tells which changes a name with a + stands for; "+
			"select them by their times", t.FullName())
	}
	if expired || errors.Is(err, errManyTargets) {
		return wholeTable, nil
	}
	if err == nil {
		err = s.checkFound(t)
	}
	if err != nil || truncated || found.full() {
		return wholeTable, err
	}
	return found.sorted(), nil
}

// targetSet collects the rows that changes wrote.
type targetSet struct {
	reads map[string]*storeapi.ReadSpec // by partition key
	bytes int
}

// full reports whether the set has given up: it lacks the rows of later changes.
func (set *targetSet) full() bool { return set.bytes > maxTargetBytes }

func (set *targetSet) add(m *row.Mutation, onlyDeletions bool) error {
	header, err := row.DecodeHeader(m.Header)
	if err != nil || set.full() {
		return err
	}
	var rows []storeapi.Slice
	if header.Deletion != row.NoDeletion {
		rows = append(rows, storeapi.Slice{})
	} else if len(header.Static) > 0 && !onlyDeletions {
		rows = append(rows, oneRow(nil)) // every read has the static row
	}
	for _, deleted := range header.Ranges {
		rows = append(rows, storeapi.Slice{Start: slices.Clone(deleted.Start), End: slices.Clone(deleted.End)})
	}
	for _, e := range m.Rows {
		if !onlyDeletions || row.View(e.Fragment).Deletion() != row.NoDeletion {
			rows = append(rows, oneRow(e.Clustering))
		}
	}
	if rows == nil {
		return nil
	}
	read := set.reads[string(m.Key)]
	if read == nil {
		read = &storeapi.ReadSpec{Token: m.Token, Key: slices.Clone(m.Key)}
		set.reads[string(m.Key)] = read
		set.bytes += partitionBytes + 2*len(m.Key)
	}
	for _, s := range rows {
		set.bytes += sliceBytes + len(s.Start) + len(s.End)
	}
	read.Slices = append(read.Slices, rows...)
	return nil
}

func oneRow(clustering []byte) storeapi.Slice {
	end := append(slices.Clone(clustering), 0)
	return storeapi.Slice{Start: end[:len(clustering):len(clustering)], End: end}
}

func (set *targetSet) sorted() (reads []storeapi.ReadSpec) {
	for _, read := range set.reads {
		if read.Slices = changes.JoinSlices(read.Slices); len(read.Slices) > maxSlices {
			read.Slices = nil
		}
		reads = append(reads, *read)
	}
	slices.SortFunc(reads, func(a, b storeapi.ReadSpec) int {
		return cmp.Or(cmp.Compare(a.Token, b.Token), bytes.Compare(a.Key, b.Key))
	})
	return reads
}
