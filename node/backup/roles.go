package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/vnodes/types"
)

// restoreRoles makes the roles that are missing, and grants what was granted. A role that exists keeps its password.
func (r *restoring) restoreRoles(ctx context.Context) error {
	var creates, grants []string
	for _, name := range r.state.Catalog.Roles.Names() {
		role, _ := r.state.Catalog.Roles.Role(name)
		who := types.QuoteString(name)
		create := fmt.Sprintf("CREATE ROLE IF NOT EXISTS %s WITH LOGIN = %t AND SUPERUSER = %t", who, role.Login, role.Superuser)
		if role.Hash != "" {
			create += " AND HASHED PASSWORD = " + types.QuoteString(role.Hash)
		}
		creates = append(creates, create)
		for _, other := range role.MemberOf {
			grants = append(grants, "GRANT "+types.QuoteString(other)+" TO "+who)
		}
		for _, resource := range slices.Sorted(maps.Keys(role.Granted)) {
			grants = append(grants, "GRANT "+strings.Join(role.Granted[resource].Names(), ", ")+" ON "+spell(resource)+" TO "+who)
		}
	}
	if err := r.execute(ctx, creates); err != nil {
		return err
	}
	for _, grant := range grants {
		err := r.node.Execute(ctx, grant)
		if refusal, ok := errors.AsType[*remote.Refusal](err); ok && refusal.Status == http.StatusBadRequest { // of a table that isn't restored, or granted already
			r.notes = append(r.notes, fmt.Sprintf("Skipped: %s: %s", grant, refusal.Detail))
		} else if err != nil {
			return err
		}
	}
	return nil
}

// spell gives the name of a resource as GRANT wants it.
func spell(name string) string {
	kind, rest, _ := strings.Cut(name, "/")
	keyspace, inner, _ := strings.Cut(rest, "/")
	switch ks := types.QuoteName(keyspace); {
	case rest == "":
		return map[string]string{"data": "ALL KEYSPACES", "roles": "ALL ROLES", "functions": "ALL FUNCTIONS"}[kind]
	case kind == "roles":
		return "ROLE " + types.QuoteString(rest)
	case kind == "functions" && inner == "":
		return "ALL FUNCTIONS IN KEYSPACE " + ks
	case kind == "functions":
		return "FUNCTION " + ks + "." + inner // its signature
	case inner == "":
		return "KEYSPACE " + ks
	case inner == "*":
		return "ALL TABLES IN KEYSPACE " + ks
	default:
		return "TABLE " + ks + "." + types.QuoteName(inner)
	}
}
