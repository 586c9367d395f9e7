package settings

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
)

// Limits of a session's settings.
const (
	MaxValue = 8 << 10  // bytes of one value
	MaxBytes = 64 << 10 // bytes of all names and values
	maxName  = 256
)

// Change is a checked value for a setting.
type Change struct {
	Name, Value string // as SHOW reports them
	Warning     string // for the client, if the value is not the one that it asked for
	Inherits    bool   // statement_timeout follows Session.LevelTimeout from now on
}

// Unknown returns the error for a name that is no setting.
func Unknown(name string) error {
	return sqlstate.WithHint(sqlstate.Errorf(sqlstate.UndefinedObject, "unrecognized configuration parameter %.100q", name),
		"SHOW ALL lists the settings.")
}

// Join returns the list after SET name = as one value, or nil for DEFAULT.
func Join(name string, values []string) (*string, error) {
	switch {
	case values == nil:
		return nil, nil
	case strings.EqualFold(name, SearchPath):
		return new(PathOf(values...)), nil
	case len(values) > 1 && !strings.EqualFold(name, "datestyle"):
		return nil, sqlstate.Errorf(sqlstate.InvalidParameterValue, "SET %.100s takes only one argument", name)
	}
	return new(strings.Join(values, ", ")), nil
}

// Parse checks a value for a setting. REQUIRES: s is not nil.
func (s *Session) Parse(name, value string) (Change, error) {
	d := Find(name)
	switch {
	case d == nil:
		return Change{}, Unknown(name)
	case len(value) > MaxValue:
		return Change{}, sqlstate.Errorf(sqlstate.ProgramLimitExceeded, "a setting's value may have at most %d bytes", MaxValue)
	case d.parse == nil:
		current, _ := s.Get(name)
		if !strings.EqualFold(current, value) {
			return Change{}, sqlstate.Errorf(sqlstate.CannotChangeParameter,
				"parameter %q cannot be changed; it is always %s", d.Name, current)
		}
		return Change{Name: d.Name, Value: current}, nil
	}
	parsed, err := d.parse(s, value)
	if reason, ok := errors.AsType[declined](err); ok {
		warning := fmt.Sprintf("the value %.100q for parameter %q is ignored: %s", value, d.Name, reason)
		return Change{Name: d.Name, Value: s.Value(d.Name), Warning: warning}, nil
	}
	if err != nil {
		err = fmt.Errorf("invalid value for parameter %q: %.100q: %w", d.Name, value, err)
		return Change{}, sqlstate.Default(sqlstate.InvalidParameterValue, err)
	}
	return Change{Name: strings.Clone(d.Name), Value: strings.Clone(parsed)}, nil
}

// With returns the session with a change. It returns s itself if nothing changes, so that its plans stay current.
func (s *Session) With(c Change) (*Session, error) {
	if value, ok := s.Get(c.Name); ok && value == c.Value && s.Inherits(c.Name) == c.Inherits {
		return s, nil
	}
	next := s.Clone()
	if c.Inherits {
		delete(next.Values, c.Name)
		return next, nil
	}
	if next.Values[c.Name] = c.Value; next.Bytes() > MaxBytes {
		return nil, sqlstate.Errorf(sqlstate.ProgramLimitExceeded,
			"a session's settings may have at most %d KiB in total", MaxBytes>>10)
	}
	var err error
	if c.Name == SearchPath {
		next.Path, err = parsePath(c.Value, next.User)
		for i, name := range next.Path {
			next.Path[i] = next.Keyspace(name)
		}
	}
	return next, err
}

// Inherits reports whether a setting is statement_timeout, and follows the service level because it has not been set.
func (s *Session) Inherits(name string) bool {
	return name == StatementTimeout && (s == nil || s.Values[name] == "")
}

// Bytes estimates the memory of the settings.
func (s *Session) Bytes() (n int) {
	const perEntry = 48
	for name, value := range s.Values {
		n += perEntry + len(name) + len(value)
	}
	return n
}

// Value is Get for a setting that is known to exist.
func (s *Session) Value(name string) string {
	value, _ := s.Get(name)
	return value
}

// Timeout returns the value of a timeout setting; 0: there is no limit.
func (s *Session) Timeout(name string) time.Duration {
	if s.Inherits(name) {
		return s.LevelTimeout
	}
	if s.Values[name] == "" {
		return 0
	}
	d, _ := parseDuration(s.Values[name]) // Parse has checked it
	return d
}

// Backend is a PostgreSQL connection, as the functions of its running statement see it. Safe for concurrent use.
type Backend interface {
	// Settings returns the settings with the changes that the statement has made so far.
	Settings() *Session
	// Set changes a setting, and returns its new value. A nil value is the default.
	Set(name string, value *string, local bool) (string, error)
	// Cancel cancels the running statement of another connection, and reports whether there is such a connection.
	Cancel(pid int32) (bool, error)
	// Lock takes an advisory lock, and reports whether it has. It returns false only with Try.
	Lock(ctx context.Context, l AdvisoryLock) (bool, error)
	// Unlock releases a session's advisory lock once, and reports whether the session had it. For nil it releases all.
	Unlock(l *AdvisoryLock) bool
	// Drew records a number that a sequence has given. Drawn returns the last one of a sequence, or for "" of any.
	Drew(sequence string, n int64)
	Drawn(sequence string) (n int64, ok bool)
}

// AdvisoryLock is a lock whose meaning the application decides.
type AdvisoryLock struct {
	Key         string
	Shared      bool
	Transaction bool // it ends with the transaction, and not with the session
	Try         bool // it does not wait
}

type backendKey struct{}

// WithBackend returns a context for the statements of a connection.
func WithBackend(ctx context.Context, b Backend) context.Context {
	return context.WithValue(ctx, backendKey{}, b)
}

// BackendOf returns the connection of a statement, or nil if it did not come by the PostgreSQL port.
func BackendOf(ctx context.Context) Backend {
	b, _ := ctx.Value(backendKey{}).(Backend)
	return b
}
