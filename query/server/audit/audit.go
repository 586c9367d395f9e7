// Package audit writes who did what: a JSON line for each statement, login and administrator's request that it is asked to keep, without any value. It may import query, query/cql/plan, query/wire and
// vnodes/schema. Start reading at Log.
package audit

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/tty"
)

// Categories are what events are sorted by: Cassandra's, and ADMIN for requests that only superusers may make over HTTP.
var Categories = []string{"QUERY", "DML", "DDL", "DCL", "AUTH", "OTHER", "ERROR", "ADMIN"}

// Options of Open. Empty lists: all.
type Options struct {
	File                         string
	Roles, Keyspaces, Categories []string
	Logger                       *slog.Logger
	Now                          func() time.Time
}

// Event is a line. What was asked for is named; no text, value or message is in it, for all of these hold what clients store.
type Event struct {
	Time     time.Time `json:"time"`
	Client   string    `json:"client,omitempty"`
	Role     string    `json:"role,omitempty"`
	Category string    `json:"category"`
	Kind     string    `json:"kind"`            // SELECT, CREATE TABLE, LOGIN
	Names    []string  `json:"names,omitempty"` // tables as keyspace.table, keyspaces, roles
	Error    string    `json:"error,omitempty"` // the name of its code; "" where it was done

	Permissions []string  `json:"permissions,omitempty"` // that a GRANT or REVOKE names
	Resource    string    `json:"resource,omitempty"`    // of these, as system_auth has it: data/keyspace/table
	Expires     time.Time `json:"expires,omitzero"`      // of a token that was issued

	keyspace []string
}

// Log appends events to a file, each as it happens. Safe for concurrent use.
type Log struct {
	o  Options
	mu struct {
		sync.Mutex
		file *os.File
		info os.FileInfo // of file
		out  *tty.Writer // It writes to file, which may be /dev/stdout.
		told time.Time

		closed bool
	}
}

// tellEvery is how often the node's log says that events can't be written.
const tellEvery = 10 * time.Second

// Open opens the file, or makes it.
func Open(o Options) (*Log, error) {
	for _, c := range o.Categories {
		if !slices.Contains(Categories, c) {
			return nil, fmt.Errorf("audit_categories: unknown category %q; "+
				"valid categories are %s", c, strings.Join(Categories, ", "))
		}
	}
	l := &Log{o: o}
	if err := l.open(); err != nil {
		return nil, fmt.Errorf("audit_log: %w", err)
	}
	return l, nil
}

// otherUsers are the permissions that the file loses. Those of its group stay, for a log shipper.
const otherUsers = 0o007

func (l *Log) open() error {
	f, err := os.OpenFile(l.o.File, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	info, err := f.Stat()
	if err != nil {
		return errors.Join(err, f.Close())
	}
	if mode := info.Mode(); mode.IsRegular() && mode&otherUsers != 0 {
		_ = f.Chmod(mode &^ otherUsers) // The file may belong to another user, who has then chosen its mode.
	}
	l.mu.file, l.mu.info, l.mu.out = f, info, tty.NewWriter(f)
	return nil
}

// followRotation opens the path again if the file was renamed or deleted, as logrotate does. If that fails, the old
// file stays in use. Only regular files are rotated: opening a named pipe would wait for a reader. REQUIRES: l.mu is held.
func (l *Log) followRotation() error {
	if l.mu.closed || !l.mu.info.Mode().IsRegular() {
		return nil
	}
	if now, err := os.Stat(l.o.File); err == nil && (os.SameFile(now, l.mu.info) || !now.Mode().IsRegular()) {
		return nil
	}
	old := l.mu.file
	if err := l.open(); err != nil {
		return err
	}
	return old.Close()
}

// Close closes the file.
func (l *Log) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.closed = true
	return l.mu.file.Close()
}

// Ran takes a statement, or those of a batch, and how it ended. Without a plan it was none.
func (l *Log) Ran(s *query.Session, err error, plans ...*plan.Plan) {
	e := Event{Client: s.Client, Role: s.Identity, Category: "ERROR", Kind: "unknown"}
	for _, p := range plans {
		e.of(p)
	}
	if len(plans) > 1 {
		e.Kind = "BATCH"
	}
	l.add(&e, err)
}

// Wants says whether Ran would keep a statement: others needn't wait to be told of.
func (l *Log) Wants(s *query.Session, p *plan.Plan) bool {
	e := Event{Role: s.Identity}
	e.of(p)
	return l.keeps(&e)
}

// LoggedIn takes a login.
func (l *Log) LoggedIn(client, role string, err error) {
	l.add(&Event{Client: client, Role: role, Category: "AUTH", Kind: "LOGIN"}, err)
}

// Administered takes a request to a route for superusers, and the error with which it is refused, if it is.
func (l *Log) Administered(client, role, request string, refused error) {
	l.add(&Event{Client: client, Role: role, Category: "ADMIN", Kind: request}, refused)
}

// Issued takes a request for a credential: a TOKEN, or an ACCESS KEY, whose expiry is zero.
func (l *Log) Issued(client, role, credential string, expires time.Time, refused error) {
	e := &Event{Client: client, Role: role, Category: "AUTH", Kind: "ISSUE " + credential}
	if refused == nil {
		e.Expires = expires
	}
	l.add(e, refused)
}

// LoggedOut takes a request to end a token.
func (l *Log) LoggedOut(client, role string, refused error) {
	l.add(&Event{Client: client, Role: role, Category: "AUTH", Kind: "LOGOUT"}, refused)
}

// of adds what a plan is about.
func (e *Event) of(p *plan.Plan) {
	e.Kind = p.Kind
	name := func(keyspace, rest string) {
		if e.keyspace = append(e.keyspace, keyspace); rest != "" {
			keyspace += "." + rest
		}
		if !slices.Contains(e.Names, keyspace) {
			e.Names = append(e.Names, keyspace)
		}
	}
	for _, t := range p.Tables {
		name(t.Keyspace, t.Name)
	}
	switch body := p.Body.(type) {
	case *plan.Select:
		e.Category = "QUERY"
	case plan.SQL:
		if e.Category = "QUERY"; body.Writes() {
			e.Category = "DML"
		}
	case *plan.Write, *plan.Batch:
		e.Category = "DML"
	case *plan.Transaction:
		if e.Category = "QUERY"; len(body.Writes) > 0 {
			e.Category = "DML"
		}
	case *plan.Change:
		e.Category = "DDL"
		name(body.Keyspace, body.Name)
	case plan.Definition:
		e.Category = "DDL"
		if roles, _ := body.Definition(); roles != nil {
			e.Category, e.Names, e.keyspace = "DCL", roles, nil
		}
	case *plan.Access:
		e.Category, e.Names = "DCL", rolesOf(body.Statement)
		if _, grants := body.Statement.(*cql.Grant); grants {
			e.Permissions, e.Resource = body.Permissions.Names(), body.On[0]
		}
	case *plan.Use:
		e.Category = "OTHER"
		name(body.Keyspace, "")
	default:
		e.Category = "OTHER"
	}
}

// rolesOf are the roles and service levels that a statement names.
func rolesOf(st cql.Statement) []string {
	switch st := st.(type) {
	case *cql.CreateRole:
		return []string{st.Role.Name}
	case *cql.AlterRole:
		return []string{st.Role.Name}
	case *cql.DropRole:
		return []string{st.Role.Name}
	case *cql.GrantRole:
		return []string{st.Role.Name, st.Member.Name}
	case *cql.Grant:
		return []string{st.Role.Name}
	case *cql.ChangeServiceLevel:
		var names []string
		for _, name := range []*cql.Ident{st.Level, st.Role} {
			if name != nil {
				names = append(names, name.Name)
			}
		}
		return names
	}
	return nil
}

func (l *Log) keeps(e *Event) bool {
	one := func(wanted, of []string) bool {
		return len(wanted) == 0 || slices.ContainsFunc(of, func(s string) bool { return slices.Contains(wanted, s) })
	}
	return one(l.o.Roles, []string{e.Role}) && one(l.o.Categories, []string{e.Category}) && (len(e.keyspace) == 0 || one(l.o.Keyspaces, e.keyspace))
}

func (l *Log) add(e *Event, err error) {
	if !l.keeps(e) {
		return
	}
	var answered *wire.Error
	switch {
	case errors.As(err, &answered):
		e.Error = answered.Code.String()
	case err != nil:
		e.Error = wire.CodeServer.String()
	}
	e.Time = l.o.Now().UTC()
	line, err := json.Marshal(e)
	if err != nil {
		panic(err) // texts and a time
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	rotation := l.followRotation()
	if _, err = l.mu.out.Write(append(line, '\n')); err != nil {
		l.tell("cannot write the audit log; requests continue to run but are not audited", err)
	} else if rotation != nil {
		l.tell("cannot open the audit log again after it was renamed or deleted; events go to the old file", rotation)
	}
}

// tell logs a failure, at most once in tellEvery. REQUIRES: l.mu is held.
func (l *Log) tell(message string, why error) {
	if time.Since(l.mu.told) > tellEvery {
		l.mu.told = time.Now()
		l.o.Logger.Error(message, "file", l.o.File, "why", why)
	}
}
