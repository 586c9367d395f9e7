package snapshot

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file takes the snapshots that nodedb undrop restores. DESIGN.md has the reasons.

// These prefixes begin the names of the snapshots before a DROP or TRUNCATE, and before a shorter keep.
const (
	DroppedPrefix   = "dropped-"
	ShortenedPrefix = "shortened-"
)

// BeforeDrop snapshots the tables whose rows the next state deletes, under a name that is the same on all nodes. The
// change is already decided, so it proceeds even if the snapshot fails. BeforeDrop returns an error only if ctx has ended.
// REQUIRES: st is the node's state, and stays that meanwhile.
func (k *Keeper) BeforeDrop(ctx context.Context, st, next *metalog.State) error {
	if st.Catalog == next.Catalog {
		return nil
	}
	k.ages.begin(st.Catalog.Highest)
	if !k.Cluster.Config().AutoSnapshot {
		return nil
	}
	name, tables := losingRows(st, next)
	if len(tables) == 0 || !k.hasRoom(name) {
		return nil
	}
	s := &Snapshot{Name: name, Automatic: true}
	if err := k.takeDropped(ctx, s, st, tables); err != nil {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		k.Logger.Error("automatic snapshot failed; the tables are dropped or truncated without a snapshot", "why", err)
		return nil
	}
	k.budget.add(s)
	k.Logger.Info("took an automatic snapshot before DROP or TRUNCATE", "name", name)
	return nil
}

// losingRows returns the tables to keep before the next state, and the name of their snapshot.
func losingRows(st, next *metalog.State) (name string, tables []*schema.Table) {
	tables = slices.DeleteFunc(replaced(st.Catalog, next.Catalog), func(t *schema.Table) bool {
		then, stays := next.Catalog.TableByStorage(t.Storage)
		halfRestored := t.Options.Restoring() && !t.Options.Merging() // its copy would hide the complete one
		return stays && !keepsLess(t, then) || !allowsAutoSnapshot(t) || halfRestored
	})
	if len(tables) == 0 {
		return "", nil
	}
	name = fmt.Sprintf("%s%s-%d", DroppedPrefix, tables[0].Keyspace, tables[0].Storage)
	if _, stays := next.Catalog.TableByStorage(tables[0].Storage); stays {
		name = fmt.Sprintf("%s%s-%d", ShortenedPrefix, tables[0].Keyspace, next.Epoch)
	}
	return name, st.Catalog.WithCompanions(tables)
}

// keepsLess reports whether an ALTER TABLE shortens the retention of a series table, which removes points at once.
func keepsLess(t, then *schema.Table) bool {
	return t.Series != nil && then.Series.Keep > 0 && (t.Series.Keep == 0 || then.Series.Keep < t.Series.Keep)
}

func (k *Keeper) takeDropped(ctx context.Context, s *Snapshot, st *metalog.State, tables []*schema.Table) error {
	ctx, cancel := context.WithTimeout(ctx, autoSnapshotTimeout)
	defer cancel()
	if _, err := k.Shelf.FS.Stat(k.Shelf.FS.PathJoin(k.Shelf.Dir, s.Name)); err == nil { // a crash came before the drop
		if err := k.Shelf.Clear(s.Name); err != nil {
			return err
		}
	}
	described := *st
	described.Catalog = excerpt(st.Catalog.RolledBack(), tables)
	k.stamp(s, time.Duration(k.Cluster.Config().AutoSnapshotTTL))
	if rows, small := k.readSmall(ctx, tables); small {
		s.Young = !slices.ContainsFunc(tables, k.ages.isOld)
		return k.Shelf.takeRows(s, &described, tables, rows)
	}
	flushed, err := k.Store.Integrity.FlushForCheckpoint(ctx)
	if err != nil {
		return err
	}
	return k.Shelf.Take(s, &described, tables, flushed)
}

// excerpt returns the part of a catalog that a restore of some tables reads, so that a DROP does not cost as much as all
// tables together. The result is only fit to be encoded. REQUIRES: c has no drafts.
//
// A backup of a snapshot takes a keyspace or a cluster for whole if the snapshot has all its tables, and then replaces
// the older backups of every other table. So the excerpt keeps one more table wherever it leaves some out.
func excerpt(c *schema.Catalog, tables []*schema.Table) *schema.Catalog {
	databases, needed := map[string]bool{}, map[*schema.Table]bool{}
	need := func(t *schema.Table) { databases[c.Keyspaces[t.Keyspace].Principal()], needed[t] = true, true }
	for _, named := range tables {
		t, ok := c.Table(named.Keyspace, named.Name)
		if !ok {
			return c
		}
		need(t)
		for _, l := range slices.Concat(c.LinksOf(t), c.LinksTo(t)) {
			need(l.Parent)
			need(l.Child)
		}
	}
	part := &schema.Catalog{Epoch: c.Epoch, Highest: c.Highest, Roles: c.Roles, Keyspaces: map[string]*schema.Keyspace{}}
	var other *schema.Keyspace
	for name, k := range c.Keyspaces {
		switch {
		case schema.IsTransient(name):
		case databases[k.Principal()]:
			part.Keyspaces[name] = keyspaceExcerpt(k, needed)
		case k.Tables.Len() > 0 && (other == nil || name < other.Name):
			other = k
		}
	}
	if other != nil {
		part.Keyspaces[other.Name] = keyspaceExcerpt(other, nil)
		if principal := c.Keyspaces[other.Principal()]; principal != nil {
			part.Keyspaces[principal.Name] = keyspaceExcerpt(principal, nil)
		}
	}
	return part
}

// keyspaceExcerpt returns a keyspace with the needed tables, its sequences, and one further table.
func keyspaceExcerpt(k *schema.Keyspace, needed map[*schema.Table]bool) *schema.Keyspace {
	part := *k
	part.Tables = schema.TableSet{}
	var other *schema.Table
	for t := range k.Tables.All() {
		switch {
		case needed[t], t.Options.IsSequence(), t.Name == schema.SequencesTable:
			part.Tables = part.Tables.With(t)
		case other == nil || t.Storage < other.Storage:
			other = t
		}
	}
	if other != nil {
		part.Tables = part.Tables.With(other)
	}
	return &part
}
