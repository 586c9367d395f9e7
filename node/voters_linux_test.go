package node

import (
	"errors"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/schema"
)

func TestASchemaChangeWithoutAMajorityIsUnavailable(t *testing.T) {
	testscale.Require(t, testscale.CI)
	nodes := startThree(t)
	for _, n := range nodes[1:] {
		if err := n.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	_, _, err := nodes[0].cluster.ChangeSchema(t.Context(), &schema.Change{
		Op: schema.CreateKeyspace, Keyspace: "k", Class: "SimpleStrategy", Replication: map[string]string{"replication_factor": "1"},
	})
	e, ok := errors.AsType[*wire.Error](err)
	if !ok || e.Code != wire.CodeUnavailable || e.Required != 2 || e.Alive != 1 || !strings.Contains(e.Message, "nodedb status") {
		t.Errorf("got %#v", err)
	}
}
