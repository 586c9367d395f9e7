package backup

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/node/backup/destination"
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
	var kept []*manifest
	unused := map[string]int64{}
	for i, m := range all {
		if !m.isOutdated(all[i+1:], keep) || m.ID == own || isRunning(running, m.ID) {
			kept = append(kept, m)
			continue
		}
		if err := s.Remove(ctx, manifestName(m.ID)); err != nil {
			return err
		}
		maps.Copy(unused, m.objects())
	}
	stored, err := s.List(ctx, "files")
	if err != nil {
		return err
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

// isOutdated reports whether at least keep of the later backups replace each of the backup's tables, and each of its
// whole keyspaces, whose views and functions no backup of single tables restores.
func (m *manifest) isOutdated(later []*manifest, keep int) bool {
	tables, _ := m.tablesNamed(everything)
	for _, t := range tables {
		newer := 0
		for _, l := range later {
			if l.replaces(t) {
				newer++
			}
		}
		if newer < keep {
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
