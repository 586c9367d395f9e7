package systables

import "github.com/nodedb/nodedb/query/activity"

// statementSource is a Source that fills system_views.statements. The role "" stands for all roles.
type statementSource interface {
	Statements(role string) (all []activity.Statement, unheard []string)
}

// visibleStatements is the only source that shows statements, so that no caller can forget to name the role.
type visibleStatements struct {
	Source
	role string
}

// StatementsOf returns a source of system_views.statements that has one role's statements, or for "" those of all roles.
func StatementsOf(src Source, role string) Source { return visibleStatements{src, role} }

func statementRows(e *emitter) error {
	visible, _ := e.src.(visibleStatements)
	host, ok := visible.Source.(statementSource)
	if !ok {
		return nil
	}
	all, unheard := host.Statements(visible.role)
	for i, s := range all {
		f := fields{
			"scope": text("cluster"), "rank": integer(int32(i + 1)),
			"statement": text(s.Statement), "keyspace_name": text(s.Keyspace), "username": text(s.Role),
			"calls": bigint(s.Calls), "errors": bigint(s.Errors), "running": bigint(s.Running),
			"total_ms": double(1000 * s.Seconds), "p99_ms": double(1000 * s.P99Seconds),
			"rows_read": bigint(s.RowsRead), "rows_returned": bigint(s.RowsReturned), "scans": boolean(s.Scans),
		}
		if len(unheard) > 0 {
			f["unheard"] = textList(unheard)
		}
		if err := e.row(f); err != nil {
			return err
		}
	}
	return nil
}
