package backup

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/node/backup/destination"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// prune deletes all but the newest keep backups of each table, and then the files that no backup needs. It spares the
// backup that the command has just taken, own, which may be older than one that began later and finished first, and any
// backup whose command is still running.
func prune(ctx context.Context, s destination.Store, keep int, own string) error {
	ctx, cancel := withDeadline(ctx)
	defer cancel()
	all, err := loadAll(ctx, s)
	if err != nil {
		return err
	}
	running, err := readClaims(ctx, s, "")
	if err != nil {
		return err
	}
	stored, err := s.List(ctx, "files")
	if err != nil {
		return err
	}
	intact := slices.DeleteFunc(slices.Clone(all), func(m *manifest) bool { return m.checkStored(stored) != nil })
	var kept []*manifest
	unused := map[string]int64{}
	for _, m := range all {
		if !m.isOutdated(intact, keep) || m.ID == own || isRunning(running, m.ID) {
			kept = append(kept, m)
			continue
		}
		if err := s.Remove(ctx, manifestName(m.ID)); err != nil {
			return err
		}
		maps.Copy(unused, m.objects())
	}
	for name := range stored {
		if isAbandoned(name) {
			unused[name] = 0
		}
	}
	spare(unused, kept)
	if err := deleteFiles(ctx, s, unused); err != nil {
		return err
	}
	return pruneArchive(ctx, s, kept, running)
}

// follows reports whether the backup was written after another, and has rows that are no older. Backups of moved ranges
// have the same ranges only if they are of the same snapshot.
func (m *manifest) follows(other *manifest) bool {
	return m.ID > other.ID && byAge(m, other) > 0 && (!m.Moved || m.Snapshot.Equal(other.Snapshot))
}

// isOutdated reports whether at least keep later backups replace each of the backup's tables, and each of its whole
// keyspaces, whose views and functions no backup of single tables restores. The source of an unfinished restore is not
// outdated, and neither is the last copy of a table from all its replicas.
func (m *manifest) isOutdated(others []*manifest, keep int) bool {
	later := slices.DeleteFunc(slices.Clone(others), func(l *manifest) bool { return !l.follows(m) })
	if len(later) == 0 || slices.MaxFunc(later, byAge).sawRestoreOf(m) {
		return false
	}
	tables, _ := m.tablesNamed(everything)
	for _, t := range tables {
		newer := slices.DeleteFunc(slices.Clone(later), func(l *manifest) bool { return !l.replaces(t, m) })
		hasAll := func(b *manifest) bool { return !b.lacksReplicaOf(t) }
		if len(newer) < keep || !slices.ContainsFunc(newer, hasAll) && hasAll(m) {
			return false
		}
	}
	for _, keyspace := range m.keyspacesNamed(everything) {
		if len(slices.DeleteFunc(slices.Clone(later), func(l *manifest) bool { return !l.inScope(keyspace) })) < keep {
			return false
		}
	}
	return len(later) >= keep
}

// lacksReplicaOf reports whether a replica of a table, or of its successor by name, was absent or damaged.
func (m *manifest) lacksReplicaOf(t *schema.Table) bool {
	own, _ := m.state.Catalog.Table(t.Keyspace, t.Name)
	if m.held[t.ID] && (own == nil || own.ID != t.ID) {
		own = tableWithID(m.state.Catalog, t.ID)
	}
	return own != nil && m.coverageOf(own).partial
}

func isRunning(claims []claim, id string) bool {
	return slices.ContainsFunc(claims, func(c claim) bool { return c.Backup == id })
}

// isAbandoned reports whether the backup that began to store a file cannot be running any more.
func isAbandoned(name string) bool {
	rest, isFile := strings.CutPrefix(name, "files/")
	id, _, _ := strings.Cut(rest, "/")
	return isFile && expired(id)
}

// spare takes the files of some backups out of a set.
func spare(files map[string]int64, backups []*manifest) {
	for _, m := range backups {
		for name := range m.objects() {
			delete(files, name)
		}
	}
}

// deleteFiles deletes files, except those that an overlapping backup has come to rely on (see claim).
func deleteFiles(ctx context.Context, s destination.Store, files map[string]int64) error {
	if len(files) == 0 {
		return nil
	}
	mine := claim{Deletes: slices.Sorted(maps.Keys(files))}
	others, release, err := mine.announce(ctx, s)
	defer release()
	if err != nil {
		return err
	}
	for _, c := range others {
		for _, name := range c.Reuses {
			delete(files, name)
		}
	}
	finished, err := loadAll(ctx, s)
	if err != nil {
		return err
	}
	spare(files, finished)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err := s.Remove(ctx, name); err != nil {
			return err
		}
	}
	return nil
}
