// Package settings defines the settings of a SQL session, and the snapshot of them that a statement is planned with.
// It may import query/postgres/sqlstate and packages that import nothing else of nodedb. Start reading at Session, then All.
package settings

import (
	"cmp"
	"fmt"
	"maps"
	"time"

	"github.com/nodedb/nodedb/query/postgres/datetime"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
)

// DefaultDatabase is the database of a session whose login names none.
const DefaultDatabase = dbname.Default

// Session is what a statement may know of the session that runs it. It is immutable: a change makes a new one, so a
// plan is current while it has the session's pointer. The methods accept nil, which has the default settings.
// It travels to replicas as msgpack.
type Session struct {
	User     string // "": the node has no logins, and the client named no user
	Database string
	PID      int32             // 0: not a PostgreSQL connection
	Postgres bool              // the client uses the PostgreSQL port, and so gets PostgreSQL's types for computed numbers
	Path     []string          // search_path, with $user replaced; some of the keyspaces may not exist
	Values   map[string]string // by Definition.Name; a setting that is absent has its default

	// InDatabase says that CREATE DATABASE has made Database. Path then has the keyspaces of its schemas.
	InDatabase bool `msgpack:",omitempty"`
	// Temporary is the keyspace of the session's temporary tables, which may not exist. "": it can have none.
	Temporary string `msgpack:",omitempty"`
	// LevelTimeout is the timeout of the role's service level, and the default of statement_timeout.
	LevelTimeout time.Duration `msgpack:",omitempty"`
}

// Get returns the value of a setting as SHOW reports it. The name's case does not matter.
func (s *Session) Get(name string) (string, bool) {
	d := Find(name)
	if d == nil {
		return "", false
	}
	if s != nil {
		if value, ok := s.Values[d.Name]; ok {
			return value, true
		}
		if d.Name == StatementTimeout {
			return formatDuration(s.LevelTimeout), true
		}
	}
	return d.Default, !d.custom
}

// Zone returns the session's time zone.
func (s *Session) Zone() *time.Location {
	if s == nil || s.Values[TimeZone] == "" {
		return time.UTC
	}
	zone, _ := datetime.LoadZone(s.Values[TimeZone]) // SET has checked the name, and a replica calls Check
	return cmp.Or(zone, time.UTC)
}

// Check reports a session from another node that this node cannot follow.
func (s *Session) Check() error {
	if s == nil || s.Values[TimeZone] == "" {
		return nil
	}
	_, err := datetime.LoadZone(s.Values[TimeZone])
	return err
}

// Clone returns a copy that the caller may change until it is shared.
func (s *Session) Clone() *Session {
	c := Session{Database: DefaultDatabase}
	if s != nil {
		c = *s
	}
	values := make(map[string]string, len(c.Values)+1)
	maps.Copy(values, c.Values)
	c.Values = values
	return &c
}

// Shared returns what any statement may depend on: the search path, and the settings that change results. Replicas
// share one plan among sessions that agree in these.
func (s *Session) Shared() *Session {
	if s == nil {
		return nil
	}
	shared := &Session{Postgres: s.Postgres, Path: s.Path, Values: map[string]string{}}
	if s.InDatabase {
		shared.InDatabase, shared.Database = true, s.Database
	}
	for name, value := range s.Values {
		if Find(name).changesResults {
			shared.Values[name] = value
		}
	}
	return shared
}

// AppendKey appends bytes that are equal for equal sessions.
func (s *Session) AppendKey(b []byte) []byte {
	if s == nil {
		return b
	}
	return fmt.Appendf(b, "%q %q %d %t %q %q %t %s %d", // fmt sorts a map's keys
		s.User, s.Database, s.PID, s.Postgres, s.Path, s.Values, s.InDatabase, s.Temporary, s.LevelTimeout)
}

// OwnDatabase returns the session's database if CREATE DATABASE has made it, and otherwise "".
func (s *Session) OwnDatabase() string {
	if s == nil || !s.InDatabase {
		return ""
	}
	return s.Database
}

// Keyspace returns the keyspace of what the session calls a schema.
func (s *Session) Keyspace(schema string) string {
	if schema == dbname.Temporary && s != nil && s.Temporary != "" {
		return s.Temporary
	}
	return dbname.Keyspace(s.OwnDatabase(), schema)
}

// Inside returns a session like s in which names mean what they do for an object of a keyspace. database may be "".
func (s *Session) Inside(database string) *Session {
	if s == nil && database == "" {
		return nil
	}
	inside := s.Clone()
	if inside.Path, inside.Temporary, inside.InDatabase = nil, "", database != ""; inside.InDatabase {
		inside.Database = database
		inside.Path = []string{dbname.Keyspace(database, dbname.Public)}
	}
	return inside
}
