package pgwire

import (
	"strings"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/types"
)

// sessionSettings are a connection's settings at one moment. A copy is a snapshot.
type sessionSettings struct {
	current *settings.Session // what statements see
	lasting *settings.Session // what is left of current after COMMIT: SET LOCAL does not change it
	initial *settings.Session // those of the login, to which RESET returns
}

// transactionModes are the settings that each transaction takes from their "default_" settings when it begins.
var transactionModes = []string{settings.ReadOnly, settings.Isolation, settings.Deferrable}

// set changes a setting. A nil value is that of the login. fresh says that the transaction has run no query,
// so that its isolation level can still be changed, and READ ONLY turned off.
func (s *sessionSettings) set(name string, value *string, local, fresh bool) (settings.Change, error) {
	if value == nil {
		value = new(s.initial.Value(name))
	}
	change, err := s.current.Parse(name, *value)
	if err != nil {
		return change, err
	}
	if change.Name == settings.ReadOnly && change.Value == "off" && s.readOnly() && !fresh {
		return change, errorf(sqlstate.ActiveTransaction, "transaction read-write mode must be set before any query")
	}
	if change.Name == settings.Isolation && change.Value != s.current.Value(change.Name) && !fresh {
		return change, errorf(sqlstate.ActiveTransaction, "SET TRANSACTION ISOLATION LEVEL must be called before any query")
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
	s.lasting, s.current = s.initial, withModes(s.initial, before, "")
}

// endTransaction drops what SET LOCAL has set, and gives the next transaction its modes.
func (s *sessionSettings) endTransaction() {
	s.lasting = withModes(s.lasting, s.lasting, "default_")
	s.current = s.lasting
}

// withModes returns s with the transaction modes that from has under names with a prefix.
func withModes(s, from *settings.Session, prefix string) *settings.Session {
	for _, mode := range transactionModes {
		if value := from.Value(prefix + mode); value != s.Value(mode) {
			s = s.Clone()
			s.Values[mode] = value
		}
	}
	return s
}

// follow makes the engine's session follow the settings. Each change of c.settings ends with it.
func (c *conn) follow() {
	s := c.settings.current
	if c.session.Settings == s {
		return
	}
	c.session.Settings = s
	c.level, _ = consistency.ParseLevel(s.Value(settings.Consistency))        // SET has checked it
	c.session.Language, _ = dialect.ParseLanguage(s.Value(settings.Language)) // likewise
}

// report sends ParameterStatus for the settings that have changed since the last report.
func (c *conn) report() {
	now := c.settings.current
	if now == c.reported {
		return
	}
	for i := range settings.All {
		d := &settings.All[i]
		if d.Reported && (c.reported == nil || now.Value(d.Name) != c.reported.Value(d.Name)) {
			c.Send(&pgproto3.ParameterStatus{Name: d.Name, Value: plain(now.Value(d.Name))})
		}
	}
	c.reported = now
}

// set changes a setting, and sends its warning if it has one.
func (c *conn) set(name string, value *string, local bool) error {
	change, err := c.settings.set(name, value, local, !c.tx.queried && len(c.tx.savepoints) == 0)
	if err != nil {
		return err
	}
	if c.follow(); change.Warning != "" {
		c.warn(sqlstate.Warning, change.Warning)
	}
	return nil
}

// assign runs the assignments of SET, RESET or BEGIN.
func (c *conn) assign(cmd *syntax.Command) error {
	for _, a := range cmd.Assignments {
		var value *string
		switch {
		case a.Values == nil:
		case strings.EqualFold(a.Name, settings.SearchPath):
			value = new(settings.PathOf(a.Values...))
		case len(a.Values) > 1 && !strings.EqualFold(a.Name, "datestyle"):
			return errorf(sqlstate.InvalidParameterValue, "SET %.100s takes only one argument", a.Name)
		default:
			value = new(strings.Join(a.Values, ", "))
		}
		if err := c.set(a.Name, value, cmd.Local); err != nil {
			return err
		}
	}
	return nil
}

// setOrReset runs SET and RESET.
func (c *conn) setOrReset(cmd *syntax.Command) error {
	if cmd.Assignments == nil {
		c.settings.resetAll()
		c.follow()
		return nil
	}
	if cmd.Local && !c.tx.inBlock() {
		c.warn(sqlstate.NoActiveTransaction, "SET LOCAL and SET TRANSACTION can only be used in transaction blocks")
	}
	return c.assign(cmd)
}

// showColumns returns the columns of SHOW name, or of SHOW ALL for "".
func showColumns(name string) (columns []query.ColumnSpec, err error) {
	names := []string{"name", "setting", "description"}
	if name != "" {
		d := settings.Find(name)
		if d == nil {
			return nil, settings.Unknown(name)
		}
		names = []string{d.Name}
	}
	for _, name := range names {
		columns = append(columns, query.ColumnSpec{Name: name, Type: types.VarcharType})
	}
	return columns, nil
}

// show sends at most so many rows of SHOW; 0: all.
func (c *conn) show(p *portal, most int64) error {
	var rows [][][]byte
	if name := p.command.Name; name != "" {
		value, ok := c.settings.current.Get(name)
		if !ok {
			return settings.Unknown(name)
		}
		rows = append(rows, [][]byte{[]byte(value)})
	} else {
		for _, d := range settings.All {
			rows = append(rows, [][]byte{[]byte(d.Name), []byte(c.settings.current.Value(d.Name)), []byte(d.Description)})
		}
	}
	rows = rows[p.position:]
	if p.finished = most == 0 || most > int64(len(rows)); !p.finished {
		rows = rows[:most]
	}
	for _, row := range rows {
		c.Send(&pgproto3.DataRow{Values: row})
	}
	p.position += int64(len(rows))
	c.completeOrSuspend(p, "SHOW")
	return nil
}
