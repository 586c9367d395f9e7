package query

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// timedNode records the timeout of the last request. Requests with a timeout of 1ms last until they are interrupted.
type timedNode struct {
	*oneNode
	timeout time.Duration
}

func (n *timedNode) note(ctx context.Context) error {
	if n.timeout = coordinator.TimeoutOf(ctx); n.timeout == time.Millisecond {
		<-ctx.Done()
	}
	return ctx.Err()
}

func (n *timedNode) Write(ctx context.Context, _ *coordinator.WriteRequest, done func(error)) {
	done(n.note(ctx))
}

func (n *timedNode) Read(ctx context.Context, r *coordinator.ReadRequest, done func([]byte, error)) {
	if err := n.note(ctx); err != nil {
		done(nil, err)
		return
	}
	n.oneNode.Read(ctx, r, done)
}

func (n *timedNode) ChangeSchema(ctx context.Context, ch *schema.Change) (schema.Target, string, error) {
	n.timeout = coordinator.TimeoutOf(ctx)
	return n.oneNode.ChangeSchema(ctx, ch)
}

func timedEngine(t *testing.T) (*Engine, *timedNode, *Session) {
	e, node, s := smallTable(t)
	must(t, e, s, "CREATE ROLE ann", "CREATE SERVICE LEVEL l WITH timeout = 7m", "ATTACH SERVICE LEVEL l TO ann")
	n := &timedNode{oneNode: node}
	return NewEngine(n, plainOptions()), n, &Session{Keyspace: "ks", Identity: "ann"}
}

func TestUsingTimeout(t *testing.T) {
	e, n, s := timedEngine(t)
	hour := [][]byte{types.AppendDuration(nil, types.DurationValue{Nanos: int64(time.Hour)})}
	for _, text := range []string{
		"SELECT * FROM t WHERE k = 1 LIMIT 1 ALLOW FILTERING BYPASS CACHE USING TIMEOUT %s",
		"INSERT INTO t (k, c) VALUES (1, 1) USING TTL 5 AND TIMEOUT %s",
		`INSERT INTO t JSON '{"k": 1, "c": 1}' USING TIMEOUT %s`,
		"UPDATE t USING TIMEOUT %s AND TIMESTAMP 5 SET v = '' WHERE k = 1 AND c = 1",
		"DELETE FROM t USING TIMEOUT %s WHERE k = 1",
		"BEGIN BATCH USING TIMEOUT %s DELETE FROM t USING TIMEOUT 2h WHERE k = 1 APPLY BATCH",
		"TRUNCATE t USING TIMEOUT %s",
	} {
		for _, c := range []struct {
			value string
			bound [][]byte
			names []string
			want  time.Duration // 0: it is refused
		}{
			{"1m30s", nil, nil, 90 * time.Second}, {"?", hour, nil, time.Hour}, {":t", hour, []string{"t"}, time.Hour},
			{"?", [][]byte{nil}, nil, 0}, {"?", [][]byte{{0xff}}, nil, 0}, {value: "?"},
			{value: "0s"}, {value: "-1s"}, {value: "1d"}, {value: "25h"}, {value: "1500us"}, {value: "5"},
		} {
			p := testParams()
			p.Values, p.Names, n.timeout = c.bound, c.names, 0
			_, err := e.Query(t.Context(), s, fmt.Sprintf(text, c.value), p)
			if n.timeout != c.want || (err == nil) != (c.want != 0) || err != nil && code(t, err) == wire.CodeServer {
				t.Errorf("%s with %v: the timeout is %v, %v", text, c, n.timeout, err)
			}
		}
	}
	for text, want := range map[string]wire.ErrorCode{
		"SELECT count(*) FROM t USING TIMEOUT 1ms":    wire.CodeReadTimeout,
		"DELETE FROM t USING TIMEOUT 1ms WHERE k = 1": wire.CodeWriteTimeout,
	} {
		_, err := e.Query(t.Context(), s, text, testParams())
		if code(t, err) != want || !strings.Contains(err.Error(), "1ms (USING TIMEOUT)") {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestTimeoutOfAServiceLevel(t *testing.T) {
	e, n, s := timedEngine(t)
	check := func(what string, want time.Duration, err error) {
		t.Helper()
		if err != nil || n.timeout != want {
			t.Fatalf("%s: the timeout is %v, want %v: %v", what, n.timeout, want, err)
		}
		n.timeout = -1
	}
	for text, want := range map[string]time.Duration{
		"DELETE FROM t WHERE k = 1": 7 * time.Minute, "DELETE FROM t USING TIMEOUT 1h WHERE k = 1": time.Hour,
	} {
		_, err := e.Batch(t.Context(), s, BatchUnlogged, []BatchStatement{{Query: text}}, testParams())
		check("a batch", want, err)
		prepared, err := e.Prepare(t.Context(), s, text, "")
		check("PREPARE", -1, err)
		if !e.Start(t.Context(), s, prepared.ID, testParams(), func(_ *Result, failed error) { err = failed }) {
			_, err = e.Execute(t.Context(), s, prepared.ID, testParams())
		}
		check("a prepared statement", want, err)
	}
	p := testParams()
	p.Values, p.Unset = [][]byte{nil}, []bool{true}
	_, err := e.Query(t.Context(), s, "SELECT * FROM t USING TIMEOUT ?", p)
	check("an unset timeout", 7*time.Minute, err)
	must(t, e, s, "CREATE TABLE service (level int PRIMARY KEY, timeout int, attach int, effective int)")
	check("a schema change", 0, nil)
}
