package migrate

import (
	"context"
	"fmt"
	"strings"

	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Names of rows in nodedb_import.marks. They are written after the last grant, so an interrupted import is completed.
const (
	markGrants = "grants" // 1 once the grants on the table have been imported
	markRole   = "role "  // with a role's name, under noTable: 1 once the role has been imported
)

// noTable is the target of the marks that belong to no table.
var noTable = make([]byte, 16)

// roleHistory is what earlier imports of roles have covered. If the target lacks any of that now, an operator may have
// removed it on purpose. A table that was dropped has another id, and so gets its grants again.
type roleHistory struct {
	roles, keyspaces map[string]bool
	newTables        map[tableName]bool
}

// covers reports whether a role's grants on a resource have been imported before.
func (h *roleHistory) covers(role, resource string) bool {
	kind, rest, _ := strings.Cut(resource, "/")
	keyspace, table, _ := strings.Cut(rest, "/")
	if kind == "roles" || keyspace == "" || schema.IsSystem(keyspace) {
		return h.roles[role]
	}
	return h.roles[role] && h.keyspaces[keyspace] && !h.newTables[tableName{keyspace, table}]
}

func (s stateStore) loadRoleHistory(ctx context.Context) (roleHistory, error) {
	h := roleHistory{roles: map[string]bool{}, keyspaces: map[string]bool{}, newTables: map[tableName]bool{}}
	rows, err := s.to.Rows(ctx, "SELECT target, name FROM "+stateKeyspace+".marks")
	if err != nil && !refusedWith(err, wire.CodeInvalid) {
		return h, err
	}
	granted := map[string]bool{}
	for _, r := range rows {
		if role, ok := strings.CutPrefix(string(r[1]), markRole); ok {
			h.roles[role] = true
		} else if string(r[1]) == markGrants {
			granted[string(r[0])] = true
		}
	}
	rows, err = s.to.Rows(ctx, "SELECT keyspace_name, table_name, id FROM system_schema.tables")
	for _, r := range rows {
		if granted[string(r[2])] {
			h.keyspaces[string(r[0])] = true
		} else {
			h.newTables[tableName{string(r[0]), string(r[1])}] = true
		}
	}
	return h, err
}

func (s stateStore) saveRoleHistory(ctx context.Context, roles map[string]*role, tables []tableName) error {
	for _, name := range tables {
		t, err := s.markedTable(ctx, name)
		if err == nil {
			err = s.setMark(ctx, t, markGrants, 1)
		}
		if err != nil {
			return err
		}
	}
	const insert = "INSERT INTO " + stateKeyspace + ".marks (target, name, value) VALUES (?, ?, 1)"
	for name := range roles {
		if err := s.write(ctx, insert, noTable, []byte(markRole+name)); err != nil {
			return err
		}
	}
	return nil
}

// forgetRole returns the statement after which a role is imported as if for the first time.
func forgetRole(name string) string {
	return fmt.Sprintf("DELETE FROM %s.marks WHERE target = %s AND name = %s",
		stateKeyspace, types.AppendUUID(nil, noTable), types.QuoteString(markRole+name))
}
