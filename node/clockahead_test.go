package node

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/query/wire"
)

// withClockAhead runs a single node whose wall clock is ahead, while use runs.
func withClockAhead(t *testing.T, dir string, ahead time.Duration, use func(*instance, *wire.Client)) {
	t.Helper()
	c := config.Default()
	c.Data = dir
	placeAt(c, fmt.Sprintf("127.231.%d.1", 1+os.Getpid()%250))
	o := Options{Config: c, Logger: slog.New(slog.DiscardHandler), Progress: func(string) {}, Fatal: func(err error) { t.Error(err) }}
	o.Host.Wall = func() time.Time { return time.Now().Add(ahead) }
	n, err := startInstance(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := n.Close(context.Background()); err != nil {
			t.Error(err)
		}
	}()
	client, err := wire.Dial(t.Context(), n.Endpoints().CQL, wire.ClientOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = client.Close() }()
	use(n, client)
}

// wantClockWarnings writes in each way that a driver can, and counts the warnings of each request.
func wantClockWarnings(t *testing.T, c *wire.Client, clientTimestamp bool, want int) {
	t.Helper()
	ctx := t.Context()
	p := wire.Params{Consistency: 1, HasTimestamp: clientTimestamp, Timestamp: time.Now().UnixMicro()}
	check := func(res *wire.Result, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Count(strings.Join(res.Warnings, "\n"), "a clock was set back"); got != want {
			t.Errorf("warnings %q, want %d about the clock", res.Warnings, want)
		}
	}
	for _, cql := range []string{"DELETE FROM k.t WHERE id = 1", "INSERT INTO k.t (id, v) VALUES (1, 1)"} {
		prepared, err := c.Prepare(ctx, cql)
		if err != nil {
			t.Fatal(err)
		}
		check(c.Query(ctx, cql, &p))
		check(c.Execute(ctx, prepared, &p))
		check(c.Batch(ctx, &wire.Batch{Statements: []wire.BatchStatement{{ID: prepared.ID}, {ID: prepared.ID}}, Params: p}))
	}
	check(c.Query(ctx, "INSERT INTO k.t (id, v) SELECT n, n FROM generate_series(1, 3) AS g (n)", &p))
}

func TestDriversAreWarnedAfterAClockIsCorrected(t *testing.T) {
	dir := t.TempDir()
	withClockAhead(t, dir, 8*time.Hour, func(_ *instance, c *wire.Client) {
		for _, cql := range []string{
			"CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
			"CREATE TABLE k.t (id int PRIMARY KEY, v int)", "INSERT INTO k.t (id, v) VALUES (1, 1)",
		} {
			if _, err := c.Query(t.Context(), cql, nil); err != nil {
				t.Fatal(err)
			}
		}
	})
	withClockAhead(t, dir, 0, func(n *instance, c *wire.Client) {
		wantClockWarnings(t, c, true, 1)
		wantClockWarnings(t, c, false, 0)
		if ahead := time.Until(time.UnixMicro(n.vitals().TimestampsAhead)); ahead.Round(time.Hour) != 8*time.Hour {
			t.Errorf("doctor is told that timestamps are %v ahead", ahead)
		}
	})
	withClockAhead(t, dir, 9*time.Hour, func(n *instance, c *wire.Client) { // the clock has caught up
		wantClockWarnings(t, c, true, 0)
		if until := n.vitals().TimestampsAhead; until != 0 {
			t.Errorf("doctor is told that timestamps are ahead until %d", until)
		}
	})
}
