package pgwire

import (
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/vnodes/types"
)

// report sends ParameterStatus for the settings that have changed since the last report.
func (c *conn) report() {
	now := c.state.Settings()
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
		value, ok := c.state.Settings().Get(name)
		if !ok {
			return settings.Unknown(name)
		}
		rows = append(rows, [][]byte{[]byte(value)})
	} else {
		for _, d := range settings.All {
			rows = append(rows, [][]byte{[]byte(d.Name), []byte(c.state.Settings().Value(d.Name)), []byte(d.Description)})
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
