package exec

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/query/cql/guardrails"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/cql/systables"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// catalogOnly is a cluster that has a schema, and no rows.
type catalogOnly struct {
	Cluster
	catalog *schema.Catalog
}

func (c *catalogOnly) Catalog() *schema.Catalog   { return c.catalog }
func (*catalogOnly) ProtocolVersion() byte        { return 0 }
func (*catalogOnly) Seconds() int64               { return 1 }
func (*catalogOnly) Timestamp() int64             { return 1 }
func (*catalogOnly) Topology() systables.Topology { return systables.Topology{} }

func (c *catalogOnly) ChangeSchema(_ context.Context, ch *schema.Change) (schema.Target, string, error) {
	next, target, err := c.catalog.Apply(ch, c.catalog.Epoch+1)
	if err == nil {
		c.catalog = next
	}
	return target, "", err
}

// runAs checks a role's permissions as the engine does, and runs a statement. The role "" is the node itself.
func runAs(x *Executor, role, text string) (*Result, error) {
	parsed, err := cql.Parse(text)
	if err != nil {
		return nil, err
	}
	p, err := plan.Prepare(parsed, x.Schema(), "")
	if err == nil && role != "" {
		err = x.Allow(role, p)
	}
	if err != nil {
		return nil, err
	}
	return x.Run(context.Background(), p, &Params{Identity: role, Timestamp: NoTimestamp})
}

func newWithRoles(t *testing.T) *Executor {
	x := New(&catalogOnly{catalog: schema.Empty()}, Options{Guardrails: &guardrails.Settings{SimpleStrategy: true}, Authorizes: true})
	for _, text := range []string{
		"CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
		"CREATE ROLE root WITH SUPERUSER = true AND LOGIN = true", "CREATE ROLE manager", "CREATE ROLE clerk",
		"GRANT CREATE ON ALL ROLES TO manager", "GRANT ALTER, DROP, AUTHORIZE ON ALL ROLES TO manager",
		"GRANT SELECT, AUTHORIZE ON KEYSPACE ks TO manager",
	} {
		if _, err := runAs(x, "", text); err != nil {
			t.Fatalf("%s: %v", text, err)
		}
	}
	return x
}

func TestNoRoleGivesMoreThanItHas(t *testing.T) {
	for _, c := range []struct {
		role, text string
		allowed    bool
	}{
		{"manager", "CREATE ROLE new", true},
		{"clerk", "CREATE ROLE new", false},
		{"root", "CREATE ROLE new WITH SUPERUSER = true", true},
		{"manager", "CREATE ROLE new WITH SUPERUSER = true", false},
		{"manager", "ALTER ROLE clerk WITH LOGIN = true", true},
		{"clerk", "ALTER ROLE clerk WITH LOGIN = true", false},
		{"manager", "ALTER ROLE clerk WITH SUPERUSER = true", false},
		{"manager", "ALTER ROLE root WITH LOGIN = false", false},
		{"root", "ALTER ROLE root WITH SUPERUSER = false", false},
		{"manager", "DROP ROLE clerk", true},
		{"manager", "DROP ROLE root", false},
		{"manager", "GRANT manager TO clerk", true},
		{"manager", "GRANT root TO clerk", false},
		{"manager", "GRANT SELECT ON KEYSPACE ks TO clerk", true},
		{"manager", "GRANT MODIFY ON KEYSPACE ks TO clerk", false},
		{"clerk", "LIST ROLES OF clerk", true},
		{"clerk", "LIST ROLES OF manager", false},
		{"dropped", "LIST ROLES", false},
		{"root", "CREATE SERVICE LEVEL l", true},
		{"clerk", "LIST ATTACHED SERVICE LEVEL OF clerk", true},
		{"manager", "CREATE SERVICE LEVEL l", false},
		{"manager", "ALTER SERVICE LEVEL l WITH shares = 1", false},
		{"manager", "DROP SERVICE LEVEL l", false},
		{"manager", "ATTACH SERVICE LEVEL l TO manager", false},
		{"manager", "DETACH SERVICE LEVEL FROM manager", false},
		{"manager", "LIST ALL SERVICE LEVELS", false},
		{"manager", "LIST SERVICE LEVEL manager", false},
		{"manager", "LIST ALL ATTACHED SERVICE LEVELS", false},
		{"manager", "LIST EFFECTIVE SERVICE LEVEL OF clerk", false},
	} {
		x := newWithRoles(t)
		before := x.Catalog().Epoch
		_, err := runAs(x, c.role, c.text)
		refusal, _ := errors.AsType[*wire.Error](err)
		refused := cmp.Or(refusal, &wire.Error{}).Code == wire.CodeUnauthorized && x.Catalog().Epoch == before
		if c.allowed && err != nil || !c.allowed && !refused {
			t.Errorf("%s as %s: got %v", c.text, c.role, err)
		}
	}
}

func TestAGrantThatChangesNothingWarns(t *testing.T) {
	res, err := runAs(newWithRoles(t), "root", "GRANT SELECT ON KEYSPACE ks TO manager")
	if err != nil || len(res.Warnings) != 1 || !strings.Contains(res.Warnings[0], "was already granted SELECT") {
		t.Errorf("got %+v, %v", res, err)
	}
}

func TestDropRoleWarnsOfItsCertificates(t *testing.T) {
	for _, c := range []struct {
		certificates bool
		text         string
		warnings     int
	}{
		{true, "DROP ROLE clerk", 1}, {false, "DROP ROLE clerk", 0},
		{true, "DROP ROLE IF EXISTS nobody", 0}, {true, "ALTER ROLE clerk WITH LOGIN = true", 0},
	} {
		x := newWithRoles(t)
		x.certificateRoles = c.certificates
		if res, err := runAs(x, "root", c.text); err != nil || len(res.Warnings) != c.warnings {
			t.Errorf("%+v: got %+v, %v", c, res, err)
		}
	}
}
