package backup

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/cql/systables"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/ddl"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// dryRun returns the catalog that a schema statement leads to. It uses the parser, the planner and the Apply that a node uses.
func dryRun(catalog *schema.Catalog, statement string) (*schema.Catalog, error) {
	planned, err := prepare(catalog, statement)
	if err != nil {
		return dryRunSQL(catalog, statement, err)
	}
	change, ok := planned.Body.(*plan.Change)
	if !ok {
		return nil, fmt.Errorf("%s does not change the schema", planned.Kind)
	}
	if change.Op == schema.CreateIndex && change.More.Txn == nil { // in a schema, it may repeat the key or another index
		if next, err := dryRunSQL(catalog, statement, errors.ErrUnsupported); err == nil {
			return next, nil
		}
	}
	if change.AssignID {
		binary.BigEndian.PutUint64(change.ID[8:], catalog.Epoch+1) // unlike any UUID that a node gives
	}
	if sets, _ := change.LogOptions(); sets && (change.Op == schema.CreateTable || change.Op == schema.AlterTable) {
		change.More.Log = &schema.LogChange{Time: time.Now().UnixMicro()} // as the node does; views may read the history
	}
	if change.Op == schema.CreateIndex && change.More.Txn != nil { // the statement returns when its unique index is built
		change.More.Txn.Ready = true
	}
	next, _, err := catalog.Apply(change.WithCompanions(), catalog.Epoch+1)
	return next, err
}

// dryRunSQL is dryRun for what CQL has refused.
func dryRunSQL(catalog *schema.Catalog, statement string, refusal error) (*schema.Catalog, error) {
	names := &plan.Schema{Catalog: catalog, System: systables.Keyspaces(), CompileFormula: sql.CompileFormula}
	parsed, bad := syntax.ParseDDL(statement)
	anywhere := parsed.Kind == "CREATE TYPE" || parsed.Kind == "CREATE EXTENSION" || parsed.Kind == "COMMENT"
	if bad != nil || parsed.Kind == "CREATE TABLE" || !ddl.InSQLSchema(parsed, names, "") && !anywhere {
		return nil, refusal
	}
	return ddl.DryRun(statement, parsed, names)
}

func prepare(catalog *schema.Catalog, statement string) (*plan.Plan, error) {
	names := &plan.Schema{Catalog: catalog, System: systables.Keyspaces(), CompileFormula: sql.CompileFormula}
	if strings.HasPrefix(statement, "CREATE VIEW ") {
		parsed, bad := syntax.Parse(statement)
		if bad != nil {
			return nil, bad
		}
		return sql.Prepare(statement, parsed, names, "", nil)
	}
	parsed, err := cql.Parse(statement)
	if err != nil {
		return nil, err
	}
	return plan.Prepare(parsed, names, "")
}
