package sqlsession

import (
	"strings"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/syntax"
)

// sessionSettings are a connection's settings at one moment. A copy is a snapshot.
type sessionSettings struct {
	current *settings.Session // what statements see
	lasting *settings.Session // what is left of current after COMMIT: SET LOCAL does not change it
	initial *settings.Session // those of the login, to which RESET returns
}

// defaultModes has the setting with the default of each of transactionModes.
var defaultModes = []string{"default_" + settings.ReadOnly, "default_" + settings.Isolation, "default_" + settings.Deferrable}

// transactionModes are the settings that each transaction takes from their "default_" settings when it begins.
var transactionModes = []string{settings.ReadOnly, settings.Isolation, settings.Deferrable}

// set changes a setting. A nil value is that of the login. fresh says that the transaction has run no query,
// so that its isolation level can still be changed, and READ ONLY turned off.
func (s *sessionSettings) set(name string, value *string, local, fresh bool) (settings.Change, error) {
	resets := value == nil
	if resets {
		value = new(s.initial.Value(name))
	}
	change, err := s.current.Parse(name, *value)
	if err != nil {
		return change, err
	}
	change.Inherits = resets && s.initial.Inherits(change.Name)
	if change.Name == settings.ReadOnly && change.Value == "off" && s.readOnly() && !fresh {
		return change, sqlstate.Errorf(sqlstate.ActiveTransaction, "transaction read-write mode must be set before any query")
	}
	if change.Name == settings.Isolation && change.Value != s.current.Value(change.Name) && !fresh {
		return change, sqlstate.Errorf(sqlstate.ActiveTransaction, "SET TRANSACTION ISOLATION LEVEL must be called before any query")
	}
	current, err := s.current.With(change)
	if err != nil {
		return change, err
	}
	lasting := s.lasting
	switch {
	case local || strings.HasPrefix(change.Name, "transaction_") && !strings.Contains(change.Name, "."):
	case lasting == s.current:
		lasting = current
	default:
		if lasting, err = lasting.With(change); err != nil {
			return change, err
		}
	}
	s.current, s.lasting = current, lasting
	return change, nil
}

func (s *sessionSettings) readOnly() bool { return s.current.Values[settings.ReadOnly] == "on" }

// resetAll is RESET ALL. It leaves the modes of the running transaction alone.
func (s *sessionSettings) resetAll() {
	before := s.current
	s.lasting, s.current = s.initial, withModes(s.initial, before, transactionModes)
}

// endTransaction drops what SET LOCAL has set, and gives the next transaction its modes.
func (s *sessionSettings) endTransaction() {
	s.lasting = withModes(s.lasting, s.lasting, defaultModes)
	s.current = s.lasting
}

// withModes returns s with the transaction modes that from has under some names.
func withModes(s, from *settings.Session, names []string) *settings.Session {
	for i, mode := range transactionModes {
		if value := from.Value(names[i]); value != s.Value(mode) {
			s = s.Clone()
			s.Values[mode] = value
		}
	}
	return s
}

// follow makes the engine's session follow the settings. Each change of c.settings ends with it.
func (c *Connection) follow() {
	s := c.settings.current
	if c.session.Settings == s {
		return
	}
	c.session.Settings = s
	c.level, _ = consistency.ParseLevel(s.Value(settings.Consistency))        // SET has checked it
	c.session.Language, _ = dialect.ParseLanguage(s.Value(settings.Language)) // likewise
}

// set changes a setting, and sends its warning if it has one.
func (c *Connection) set(name string, value *string, local bool) error {
	change, err := c.settings.set(name, value, local, !c.block.queried && len(c.block.savepoints) == 0)
	if err != nil {
		return err
	}
	if c.follow(); change.Warning != "" {
		c.warn(sqlstate.Warning, change.Warning)
	}
	return nil
}

// assign runs the assignments of SET, RESET or BEGIN.
func (c *Connection) assign(cmd *syntax.Command) error {
	for _, a := range cmd.Assignments {
		value, err := settings.Join(a.Name, a.Values)
		if err != nil {
			return err
		}
		if err := c.set(a.Name, value, cmd.Local); err != nil {
			return err
		}
	}
	return nil
}

// setOrReset runs SET and RESET.
func (c *Connection) setOrReset(cmd *syntax.Command) error {
	if cmd.Assignments == nil {
		c.settings.resetAll()
		c.follow()
		return nil
	}
	if cmd.Local && !c.SpansStatements() {
		c.warn(sqlstate.NoActiveTransaction, "SET LOCAL and SET TRANSACTION can only be used in transaction blocks")
	}
	return c.assign(cmd)
}

// UseLevel makes a request's consistency level the session's, so that neither ROLLBACK nor RESET changes it. The level
// that the session has already stays as it is, because it may be that of SET LOCAL.
func (c *Connection) UseLevel(level consistency.Level) error {
	if level == c.level {
		return nil
	}
	all := []*sessionSettings{&c.settings, &c.block.start.settings}
	for i := range c.block.savepoints {
		all = append(all, &c.block.savepoints[i].settings)
	}
	for _, set := range all {
		for _, one := range []**settings.Session{&set.current, &set.lasting, &set.initial} {
			changed, err := (*one).With(settings.Change{Name: settings.Consistency, Value: level.String()})
			if err != nil {
				return err
			}
			*one = changed
		}
	}
	c.follow()
	return nil
}

// StatementTimeout returns statement_timeout for the next statement, or 0. It first updates the setting's default from
// the role's service level, which may have changed.
func (c *Connection) StatementTimeout() time.Duration {
	s := &c.settings
	if timeout := c.engine.Catalog().Roles.EffectiveLevel(c.session.Identity).Timeout; timeout != s.current.LevelTimeout {
		updated := map[*settings.Session]*settings.Session{} // equal pointers stay equal, so that COMMIT keeps plans
		for _, old := range []*settings.Session{s.current, s.lasting, s.initial} {
			updated[old] = old.Clone()
			updated[old].LevelTimeout = timeout
		}
		*s = sessionSettings{updated[s.current], updated[s.lasting], updated[s.initial]}
		c.follow()
	}
	return s.current.Timeout(settings.StatementTimeout)
}
