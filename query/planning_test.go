package query

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/nodedb/nodedb/query/sql/distributed"
)

// leavingClient is the context of a client that is gone once the context has been looked at so many times.
type leavingClient struct {
	context.Context
	looks atomic.Int64
}

func (c *leavingClient) Err() error {
	if c.looks.Add(-1) < 0 {
		return context.Canceled
	}
	return nil
}

func series(format, separator string, from, count int) string {
	list := make([]string, count)
	for i := range list {
		list[i] = fmt.Sprintf(format, from+i)
	}
	return strings.Join(list, separator)
}

func TestPlanningStopsWhenTheClientIsGone(t *testing.T) {
	o := plainOptions()
	o.SQL = &distributed.Options{}
	e, s := NewEngine(newOneNode(t), o), &Session{}
	must(t, e, s, "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}", "USE ks",
		"CREATE TABLE t (k int PRIMARY KEY, v bigint)")
	// The clients of the SQL statements stay until their expressions are bound. What follows charges no memory.
	for name, c := range map[string]struct {
		text  string
		looks int64
	}{
		"CQL": {"SELECT * FROM t WHERE k IN (" + series("%d", ",", 0, 9000) + ")", 10},
		"common conditions of an OR": {"SELECT count(*) FROM t x WHERE (" + series("v=%d", " AND ", 0, 1000) + ") OR (" +
			series("v=%d", " AND ", 1000, 1000) + ")", 500},
		"keys of a group": {"SELECT " + series("v+%d", ",", 0, 500) + " FROM t x GROUP BY " + series("v+%d", ",", 0, 500), 400},
		"conditions that move below a UNION": {"SELECT count(*) FROM (" + series("SELECT v+%d v FROM t x", " UNION ALL ", 0, 20) +
			") WHERE " + series("v=%d", " AND ", 0, 500), 2000},
	} {
		if _, err := e.Prepare(t.Context(), s, c.text, ""); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		client := &leavingClient{Context: t.Context()}
		client.looks.Store(c.looks)
		if _, err := e.Prepare(client, s, c.text, ""); err == nil || !strings.Contains(err.Error(), "planning was stopped") {
			t.Errorf("%s, after the client has left: %v", name, err)
		}
	}
}
