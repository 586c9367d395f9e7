package soak

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
)

const (
	// attemptTimeout bounds one attempt of a statement, and connectTimeout the opening of a connection.
	attemptTimeout, connectTimeout = time.Minute, 5 * time.Second
	retryPause                     = 200 * time.Millisecond
	// reconnectPause is how long a client avoids a node that has refused a connection.
	reconnectPause = 2 * time.Second
)

var errNoConnection = errors.New("no connection")

// traffic counts the statements of all clients.
type traffic struct {
	answered, failed atomic.Int64
	written          atomic.Int64    // the bytes of the values that the workloads write
	latency          metrics.Latency // of statements, with all their attempts
}

// client sends statements to the nodes in turn. It is not safe for concurrent use.
type client struct {
	links   []*link
	next    int
	level   consistency.Level // of CQL
	late    time.Duration     // by how much the client is behind its schedule
	traffic *traffic
	note    func(format string, args ...any)
}

// link has a client's connections to one node.
type link struct {
	cqlAddress, sqlAddress string
	cql                    *wire.Client
	sql                    *pgconn.PgConn
	refusal                error
	refusedAt              time.Time
}

// run repeats a statement until a node answers it, and reports whether an earlier attempt may have taken effect.
func (c *client) run(ctx context.Context, sql bool, statement string) (rows []string, repeated bool, _ error) {
	var failure error
	for began := time.Now(); time.Since(began) < patience; {
		for range c.links {
			c.next = (c.next + 1) % len(c.links)
			l := c.links[c.next]
			rows, err := l.attempt(ctx, sql, c.level, statement)
			switch {
			case err == nil:
				c.traffic.answered.Add(1)
				c.traffic.latency.Observe(c.late + time.Since(began))
				return rows, repeated, nil
			case ctx.Err() != nil:
				return nil, repeated, ctx.Err()
			case !errors.Is(err, errNoConnection):
				failure, repeated = err, true
				c.traffic.failed.Add(1)
				c.note("%s failed %.70q: %v", l.address(sql), statement, err)
				l.close() // this also ends a failed transaction
			case !repeated:
				failure = err
			}
		}
		if err := clock.Sleep(ctx, retryPause); err != nil {
			return nil, repeated, err
		}
	}
	return nil, repeated, fmt.Errorf("%.70q has failed for %s: %w", statement, patience, failure)
}

func (c *client) close() {
	for _, l := range c.links {
		l.close()
	}
}

func (l *link) address(sql bool) string {
	if sql {
		return l.sqlAddress
	}
	return l.cqlAddress
}

func (l *link) attempt(ctx context.Context, sql bool, level consistency.Level, statement string) ([]string, error) {
	if l.refusal == nil || time.Since(l.refusedAt) > reconnectPause {
		l.refusal = l.connect(ctx, sql)
		l.refusedAt = time.Now()
	}
	if l.refusal != nil {
		return nil, fmt.Errorf("%w: %w", errNoConnection, l.refusal)
	}
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	if !sql {
		return localcluster.Ask(ctx, l.cql, level, statement)
	}
	results, err := l.sql.Exec(ctx, statement).ReadAll()
	var rows []string
	for _, result := range results {
		for _, row := range result.Rows {
			rows = append(rows, string(bytes.Join(row, []byte("|"))))
		}
	}
	return rows, err
}

func (l *link) connect(ctx context.Context, sql bool) (err error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	if l.cql != nil && l.cql.Err() != nil {
		l.close()
	}
	switch {
	case sql && l.sql == nil:
		l.sql, err = pgconn.Connect(ctx, "postgres://soak:none@"+l.sqlAddress+"/"+database+"?sslmode=disable")
	case !sql && l.cql == nil:
		l.cql, err = wire.Dial(ctx, l.cqlAddress, wire.ClientOptions{Timeout: attemptTimeout})
	}
	return err
}

// close ignores errors, because the node may be dead.
func (l *link) close() {
	if l.cql != nil {
		_ = l.cql.Close()
	}
	if l.sql != nil {
		_ = l.sql.Close(context.Background())
	}
	l.cql, l.sql = nil, nil
}
