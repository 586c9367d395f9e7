package undo

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/nodedb/nodedb/coordinator/changes"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/vnodes/row"
)

// RecentChanges lists the last changes of a period, oldest first. Deletions have a list of their own, so that the
// writes of a busy table do not hide them.
type RecentChanges struct {
	From      time.Time      `json:"from"`
	To        time.Time      `json:"to"`
	Deletions []RecentChange `json:"deletions"`
	Writes    []RecentChange `json:"writes"`
	Omitted   int            `json:"omitted" doc:"earlier changes of the period that are not listed"`
	Table     string         `json:"full_name" doc:"the table's name for people"`
}

// RecentChange is a statement, batch or transaction. Or it is a burst of changes, as a large SQL statement makes them.
type RecentChange struct {
	Name       string          `json:"name" doc:"what an undo names"`
	Time       time.Time       `json:"time"`
	Changes    int             `json:"changes" doc:"above 1 for changes of one kind that one node made in quick succession"`
	Truncate   bool            `json:"truncate,omitempty"`
	Partitions int             `json:"deleted_partitions"`
	Ranges     int             `json:"deleted_ranges"`
	Rows       int             `json:"deleted_rows"`
	Written    int             `json:"written_rows"`
	Key        json.RawMessage `json:"key,omitempty" doc:"of its first row or partition"`

	id              row.ChangeID // of its first change
	last            int64        // the time in the id of its last one
	key, clustering []byte
}

const (
	// DefaultListed and MaxListed are the lengths of each list.
	DefaultListed, MaxListed = 10, 1000
	// defaultPeriod is how far back changes are listed.
	defaultPeriod = "-15m"
	// A burst has at least minBurst changes, with no pause above burstPause.
	minBurst   = 5
	burstPause = 500 * time.Millisecond
)

func (c *RecentChange) deletes() bool { return c.Truncate || c.Partitions+c.Ranges+c.Rows > 0 }

// standsAlone reports whether the change belongs to no burst: it deletes more than single rows, or deletes and writes.
func (c *RecentChange) standsAlone() bool { return c.deletes() && c.Partitions+c.Ranges+c.Written > 0 }

// List returns the last changes between two times, which may be empty. The period begins no earlier than the log and
// the history.
func (t *Table) List(ctx context.Context, fromText, toText string, most int) (*RecentChanges, error) {
	list, err := t.list(ctx, cmp.Or(fromText, defaultPeriod), toText, most)
	if err != nil {
		return nil, exec.ClientError(err)
	}
	return list, nil
}

func (t *Table) list(ctx context.Context, fromText, toText string, most int) (*RecentChanges, error) {
	access, err := t.Allow()
	if err != nil {
		return nil, err
	}
	from, to, err := parsePeriod(fromText, toText, t.Executor.Cluster().Timestamp())
	if err != nil {
		return nil, err
	}
	earliest, err := t.Changes.Earliest(access.Table)
	if err != nil {
		return nil, err
	}
	oldest, err := t.Changes.Oldest(ctx, access.Table.Log, nil)
	if err != nil {
		return nil, err
	}
	from = max(from, earliest+1, oldest.Time+1)
	if to < from {
		return nil, invalid("Changes of %s can be listed only from %s on", access.Table.FullName(),
			time.UnixMicro(from).UTC().Format(time.RFC3339Nano))
	}
	l := &lister{most: most, RecentChanges: RecentChanges{From: time.UnixMicro(from).UTC(), To: time.UnixMicro(to).UTC()}}
	l.Table, l.Deletions, l.Writes = access.Table.FullName(), []RecentChange{}, []RecentChange{}
	l.clustered, l.bursts = len(access.Table.Clustering) > 0, map[burstKey][]RecentChange{}
	if err := t.eachChange(ctx, access.Table.Log, from, to, l.add); err != nil {
		return nil, err
	}
	l.endChange()
	for _, burst := range l.bursts {
		l.keep(burst...)
	}
	for _, id := range truncations(access.Table) {
		if at := time.UnixMicro(id.Time).UTC(); from <= id.Time && id.Time <= to {
			l.keep(RecentChange{Time: at, Changes: 1, Truncate: true, id: id, last: id.Time})
		}
	}
	if access, err = t.Allow(); err != nil {
		return nil, err
	}
	return &l.RecentChanges, cmp.Or(access.showKeys(l.Deletions), access.showKeys(l.Writes))
}

func (a *Access) showKeys(list []RecentChange) error {
	for i := range list {
		if c := &list[i]; !c.Truncate {
			r, err := rowOf(a.Table, c.key, c.clustering, nil, 0)
			if err != nil {
				return err
			}
			if c.Key, err = a.key(r); err != nil {
				return err
			}
		}
	}
	return nil
}

// lister keeps the last changes. It joins those of one kind that a node makes in quick succession.
type lister struct {
	RecentChanges
	most      int
	clustered bool // else deleting a partition deletes one row
	current   *RecentChange
	bursts    map[burstKey][]RecentChange // the open ones: their changes, or from minBurst on their sum
}

type burstKey struct {
	node uint32
	kind byte
}

func (l *lister) add(change *changes.Change, m *row.Mutation) error {
	if change == nil || m.Header == nil && len(m.Rows) == 0 {
		return nil
	}
	if id := (row.ChangeID{Time: change.ID.Time, Node: change.ID.Node}); l.current == nil || l.current.id != id {
		l.endChange()
		l.current = &RecentChange{Time: time.UnixMicro(change.Time).UTC(), Changes: 1, id: id, last: id.Time, key: slices.Clone(m.Key)}
		if len(m.Rows) > 0 {
			l.current.clustering = append([]byte{}, m.Rows[0].Clustering...)
		}
	}
	return l.current.count(m, l.clustered)
}

// count adds what one part of the change did.
func (c *RecentChange) count(m *row.Mutation, clustered bool) error {
	header, err := row.DecodeHeader(m.Header)
	if err != nil {
		return err
	}
	switch c.Ranges += len(header.Ranges); {
	case header.Deletion != row.NoDeletion && clustered:
		c.Partitions++
	case header.Deletion != row.NoDeletion:
		c.Rows++
	case len(header.Static) > 0 && len(m.Rows) == 0:
		c.Written++
	}
	for _, e := range m.Rows {
		if row.View(e.Fragment).Deletion() != row.NoDeletion {
			c.Rows++
		} else {
			c.Written++
		}
	}
	return nil
}

// endChange moves the current change to its burst, or to its list.
func (l *lister) endChange() {
	c := l.current
	if l.current = nil; c == nil {
		return
	}
	if c.standsAlone() {
		l.keep(*c)
		return
	}
	key := burstKey{c.id.Node, burstOfWrites}
	if c.deletes() {
		key.kind = burstOfDeletions
	}
	burst := l.bursts[key]
	if len(burst) > 0 && c.id.Time-burst[len(burst)-1].last > burstPause.Microseconds() {
		l.keep(burst...)
		burst = nil
	}
	if burst = append(burst, *c); len(burst) == minBurst || burst[0].Changes > 1 {
		sum := &burst[0]
		for _, part := range burst[1:] {
			sum.Rows, sum.Written, sum.Changes = sum.Rows+part.Rows, sum.Written+part.Written, sum.Changes+1
			sum.id.Time, sum.last = min(sum.id.Time, part.id.Time), max(sum.last, part.last)
		}
		burst = burst[:1]
	}
	l.bursts[key] = burst
}

func (l *lister) keep(ended ...RecentChange) {
	for _, c := range ended {
		list, kind := &l.Writes, burstOfWrites
		if c.deletes() {
			list, kind = &l.Deletions, burstOfDeletions
		}
		if c.Name = changes.NameOf(c.id); c.Changes > 1 {
			c.Name += fmt.Sprintf("+%d%c", c.last-c.id.Time, kind)
		}
		at, _ := slices.BinarySearchFunc(*list, c.last, func(o RecentChange, last int64) int { return cmp.Compare(o.last, last) })
		if *list = slices.Insert(*list, at, c); len(*list) > l.most {
			l.Omitted += (*list)[0].Changes
			*list = (*list)[1:]
		}
	}
}
