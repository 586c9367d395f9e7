package ddl

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// ADD PRIMARY KEY plans a query after it has copied the rows, which may take long.
func TestWorkOnRowsIsNotPlanningTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		meter := budget.NewMeter(t.Context(), nil)
		meter.Watch(t.Context())
		s := &script{engine: &dryEngine{}, schema: &plan.Schema{Memory: meter}}
		s.addWork(meter.Check)
		s.addWork(func() error {
			time.Sleep(2 * budget.MaxPlanning) // in virtual time
			return meter.Check()
		})
		if err := s.run(); err != nil {
			t.Error(err)
		}
	})
}

// A restore plans its statements with DryRun.
func TestDryRunCreatesAnEnum(t *testing.T) {
	const text = "CREATE TYPE app.e AS ENUM ('a')"
	catalog, _, err := schema.Empty().Apply(&schema.Change{
		Op: schema.CreateKeyspace, Keyspace: "app", Class: "SimpleStrategy", Replication: map[string]string{"replication_factor": "1"},
	}, 1)
	parsed, bad := syntax.ParseDDL(text)
	if err != nil || bad != nil {
		t.Fatal(err, bad)
	}
	if catalog, err = DryRun(text, parsed, &plan.Schema{Catalog: catalog}); err != nil || catalog.Keyspaces["app"].Enums["e"] == nil {
		t.Errorf("the enum is missing: %v", err)
	}
}
