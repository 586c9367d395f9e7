package integration

import (
	"errors"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

func TestStatementsThatNeedAnUnreachableReplicaAreRefused(t *testing.T) {
	testscale.Require(t, testscale.CI)
	nodes := startSQL(t, 3, 1)
	c := nodes[0]
	c.must("CREATE KEYSPACE wide WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}")
	c.must("CREATE TABLE wide.t (k int PRIMARY KEY)")
	c.must("CREATE TABLE t (k int PRIMARY KEY)")
	var keys []string // enough for every node to have some
	for k := range 64 {
		keys = append(keys, strconv.Itoa(k))
	}
	nodes[2].stop()
	for tick := time.Tick(5 * time.Millisecond); !c.sees(2); {
		<-tick
	}

	_, err := c.page("TRUNCATE t", nil)
	if e, ok := errors.AsType[*wire.Error](err); !ok || e.Code != wire.CodeUnavailable || !strings.Contains(e.Message, "Cannot truncate ks.t") {
		t.Errorf("TRUNCATE while the only replica of some rows is down: %v", err)
	}
	c.must("TRUNCATE wide.t") // one replica of three is no quorum

	psql := connectAs(t, c.Engine(), "ks", dialect.Client{Interface: dialect.Postgres, Language: dialect.SQL})
	psql.script("SET consistency = 'ANY'")
	remove := "DELETE FROM t WHERE k IN (" + strings.Join(keys, ", ") + ")"
	if got := psql.refusal(remove); !strings.Contains(got, "could not be counted") {
		t.Errorf("a DELETE of rows that cannot be read: %q", got)
	}
	if got := psql.refusal("BEGIN BATCH " + remove + "; APPLY BATCH"); got != "" {
		t.Errorf("the advice fails: %s", got)
	}
}
