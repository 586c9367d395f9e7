package undo

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/coordinator/changes"
	"github.com/nodedb/nodedb/query/constraints"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// An undo writes one table, and names the others that its changes have cascaded to. A large cascade takes several
// transactions, so neither the name nor the time of the parent's change finds it. Instead, the undo notes the keys that
// its rows lost. A dry run in each child table then selects the changes by which rows stopped referring to those keys,
// and notes the keys that these rows lost in turn.

const (
	// After maxLostBytes of keys, or maxPasses around a cycle of foreign keys, every key counts as lost.
	maxLostBytes = 16 << 20
	maxPasses    = 8
	// keyOverhead is about what a lost key takes beside its bytes.
	keyOverhead = 64
	// maxNamed bounds the changes that a suggested command names. With more, it has their period.
	maxNamed = 20
)

// LeftOut is a table that the undone changes have cascaded to, and that the undo has not written.
type LeftOut struct {
	Table   string       `json:"table" doc:"KEYSPACE.TABLE"`
	Message string       `json:"message"`
	Command string       `json:"command,omitempty" doc:"undoes the cascade; absent if the history cannot be read"`
	Request *UndoRequest `json:"request,omitempty" doc:"the same, as the body of a request"`
}

// cascade is what the parent of a foreign key has lost.
type cascade struct {
	link   *schema.Link
	lostAt map[string]int64 // by key
	since  int64            // the earliest of those times
	anyKey bool             // lostAt is incomplete
	passes int

	// The last pass has found these changes in the child table.
	names    []string
	from, to int64
	writes   bool // some are not deletions
}

// cascades are those of one undo.
type cascades struct {
	root    *run
	catalog *schema.Catalog
	now     int64 // in seconds
	byLink  map[*schema.Link]*cascade
	queue   []*cascade // those that have grown since their last pass
	bytes   int
}

func newCascades(root *run) *cascades {
	x := root.Executor
	return &cascades{root: root, catalog: x.Catalog(), now: x.Cluster().Seconds(), byLink: map[*schema.Link]*cascade{}}
}

// lose notes that the parent of a foreign key has lost a key. nil stands for any key.
func (all *cascades) lose(l *schema.Link, key []byte, at int64) {
	c := all.byLink[l]
	if c == nil {
		c = &cascade{link: l, lostAt: map[string]int64{}, since: at}
		all.byLink[l] = c
	}
	if c.has(key, at) {
		return
	}
	c.since = min(c.since, at)
	if c.anyKey = c.anyKey || key == nil || all.bytes > maxLostBytes || c.passes >= maxPasses; !c.anyKey {
		c.lostAt[string(key)] = at
		all.bytes += keyOverhead + len(key)
	}
	if !slices.Contains(all.queue, c) {
		all.queue = append(all.queue, c)
	}
}

// has reports whether a key was lost by some time.
func (c *cascade) has(key []byte, at int64) bool {
	since, lost := c.lostAt[string(key)]
	return lost && since <= at || c.anyKey && c.since <= at
}

// lostKey returns the key that a row had until its last step, or nil if the step has kept it.
func lostKey(u *undoneRow, previous row.View, keyOf func(row.View) ([]byte, error)) []byte {
	// A damaged row has no key here. It fails the undo of its own table.
	before, _ := keyOf(previous)
	after, _ := keyOf(u.current)
	if len(before) == 0 || bytes.Equal(before, after) {
		return nil
	}
	return before
}

func hasAction(l *schema.Link) bool { return max(l.OnDelete, l.OnUpdate) >= schema.Cascade }

// trace implements selection.trace.
func (r *run) trace(u *undoneRow, step *changes.Step, previous row.View, deletes bool) (selected bool) {
	all := r.cascades
	if u.clustering == nil { // foreign keys have no static columns
		return r.cause == nil
	}
	if c := r.cause; c != nil {
		key := lostKey(u, previous, func(v row.View) ([]byte, error) {
			return constraints.ReferenceKey(c.link, c.link.From, u.key, u.clustering, v, all.now)
		})
		undone := r.access.Table.ID == all.root.access.Table.ID && all.root.selected.hasStep(step, deletes)
		if key == nil || undone || !c.has(key, step.ID.Time) {
			return false
		}
		u.cascadedAt = append(u.cascadedAt, step.Position)
	}
	for _, l := range all.catalog.LinksTo(r.access.Table) {
		if !hasAction(l) && !step.Truncates {
			continue
		}
		key := lostKey(u, previous, func(v row.View) ([]byte, error) {
			return constraints.ChildrenKey(l, constraints.RowKey{Key: u.key, Clustering: u.clustering}, v)
		})
		if key != nil {
			all.lose(l, key, cascadeStart(l.Child, step))
		}
	}
	return true
}

// cascadeStart returns the time from which a parent's step may have changed a child table. TRUNCATE … CASCADE gives each
// table its own time, so the child's truncation is the one that is nearest to the parent's.
func cascadeStart(child *schema.Table, step *changes.Step) int64 {
	at := step.ID.Time
	if !step.Truncates || child.Log == nil {
		return at
	}
	start, nearest := at, int64(math.MaxInt64)
	for _, id := range truncations(child) {
		if distance := max(at-id.Time, id.Time-at); distance < nearest {
			start, nearest = min(at, id.Time), distance
		}
	}
	return start
}

// found notes a row of the child table that is not undone yet.
func (c *cascade) found(u *undoneRow) {
	c.writes = c.writes || u.action != ActionRestore
	for _, at := range u.cascadedAt {
		c.from, c.to = min(c.from, at.Time), max(c.to, at.Time)
		if name := changes.NameOf(at.ID); len(c.names) <= maxNamed && !slices.Contains(c.names, name) {
			c.names = append(c.names, name)
		}
	}
}

// leftOut returns the tables that still have effects of the cascades, parents first.
func (all *cascades) leftOut(ctx context.Context) (list []LeftOut, _ error) {
	for len(all.queue) > 0 {
		c := all.queue[0]
		all.queue = all.queue[1:]
		child := c.link.Child
		out := LeftOut{Table: child.Keyspace + "." + child.Name}
		switch err := all.search(ctx, c); {
		case ctx.Err() != nil:
			return nil, ctx.Err()
		case err != nil:
			out.Message = fmt.Sprintf("The changes may have cascaded to %s, which this undo leaves out. %s",
				child.FullName(), exec.WireError(exec.ClientError(err)).Message)
			for _, l := range all.catalog.LinksTo(child) {
				if hasAction(l) || all.root.refills {
					all.lose(l, nil, c.since)
				}
			}
		case c.names == nil:
			continue
		default:
			c.advise(&out, all.root.summary.Skipped > 0, all.root.summary.Restored > 0)
		}
		list = slices.DeleteFunc(list, func(o LeftOut) bool { return o.Table == out.Table && o.Command == out.Command })
		list = append(list, out)
	}
	return list, nil
}

// search makes a dry run in the child table of a cascade.
func (all *cascades) search(ctx context.Context, c *cascade) error {
	return all.root.Read(c.link.Child, func(t *Table) error {
		request := &UndoRequest{From: timeText(c.since), DryRun: true}
		r, err := t.begin(ctx, request, func(*UndoLine) error { return all.root.showProgress() })
		if err != nil {
			return err
		}
		r.cascades, r.cause = all, c
		c.names, c.from, c.to = nil, r.stamp, 0
		c.passes++
		return r.all(ctx)
	})
}

// advise says how to undo what the last pass has found. The flags say that the undo has skipped and restored rows.
func (c *cascade) advise(out *LeftOut, skipped, restored bool) {
	out.Message = fmt.Sprintf("The changes cascaded to %s, which this undo leaves out.", c.link.Child.FullName())
	if skipped && restored { // An UPDATE back to the old key would collide with the restored row.
		out.Message += " After undoing that table, repeat this undo for the skipped rows."
	} else if skipped && c.link.OnUpdate == schema.Cascade {
		out.Message += " If an UPDATE changed a referenced key, change the key back with an UPDATE, which cascades too."
	}
	slices.Sort(c.names)
	arguments := c.names
	if out.Request = (&UndoRequest{Changes: c.names}); len(c.names) > maxNamed {
		out.Request = &UndoRequest{From: timeText(c.from), To: timeText(c.to)}
		arguments = []string{"--from", out.Request.From, "--to", out.Request.To}
		out.Message += " The command selects a period, which may have changes of other clients too."
	}
	out.Command = "nodedb undo " + schema.ShellArgument(c.link.Child.FullName()) + " " + strings.Join(arguments, " ")
	// A changed primary key is a deletion and an insertion, which have to be undone together.
	movesRows := c.link.OnUpdate >= schema.Cascade || c.link.OnDelete == schema.SetDefault
	if out.Request.Deletions = !c.writes && !movesRows; out.Request.Deletions {
		out.Command += " --deletions"
	}
}

func timeText(micros int64) string { return time.UnixMicro(micros).UTC().Format(time.RFC3339Nano) }
