package sql

import (
	"slices"
	"time"

	"github.com/nodedb/nodedb/query/postgres/settings"
)

// Semantics numbers the meaning of SQL's functions, casts and operators. Nodes run parts of each other's queries only
// if they agree on it. Raise it in a release that changes any result.
const Semantics = 3

// zone returns the session's time zone.
func (b *binder) zone() *time.Location { return b.plan.Settings.Zone() }

// session returns the session that the statement is planned for. Other sessions can then not share the plan.
func (b *binder) session() *settings.Session {
	b.Personal = true
	if b.plan.Settings == nil {
		return &settings.Session{Database: settings.DefaultDatabase}
	}
	return b.plan.Settings
}

// keyspaceOf returns the keyspace of a table or view, which may be named without one.
func (b *binder) keyspaceOf(keyspace, name string) string {
	if keyspace != "" {
		return keyspace
	}
	return b.schema.Resolve(b.plan.Session, name)
}

// searchPath lists the existing keyspaces in which names without a keyspace are looked up.
func (b *binder) searchPath() (path []string) {
	b.plan.Qualified = false
	names := []string{b.plan.Session}
	if s := b.schema.Settings; s != nil && len(s.Path) > 0 {
		names = s.Path
	}
	for _, name := range names {
		_, ok := b.schema.Keyspace(name)
		if (ok || name == "pg_catalog" || name == "information_schema") && !slices.Contains(path, name) {
			path = append(path, name)
		}
	}
	return path
}

// withoutPath returns a session like s whose search path is empty.
func withoutPath(s *settings.Session) *settings.Session {
	if s == nil {
		return nil
	}
	bare := *s
	bare.Path = nil
	return &bare
}
