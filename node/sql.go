package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/host/resources"
	"github.com/nodedb/nodedb/node/security"
	"github.com/nodedb/nodedb/query/cql/systables"
	"github.com/nodedb/nodedb/query/server/native"
	"github.com/nodedb/nodedb/query/server/pgwire"
	"github.com/nodedb/nodedb/query/sql/colcache"
	"github.com/nodedb/nodedb/query/sql/distributed"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// sqlCrossPairs ends a cross join of two large tables after some ten seconds of one core.
const sqlCrossPairs = 2_000_000_000

// sqlOptions wires SQL; nil: it is switched off.
func (n *instance) sqlOptions() (*distributed.Options, error) {
	c := n.Config
	blockBytes, total := n.shares.ColumnarCache, n.shares.SQL
	files := colcache.DiskOptions{
		FS: n.FS, Dir: n.FS.PathJoin(c.Data, security.ColumnsFolder), Bytes: c.SQLBlockDiskSize,
		MinRows: n.Host.MinStoredRows, Spare: n.engine.Spare, Metrics: n.metrics,
	}
	if !c.SQLEnabled || blockBytes == 0 || files.Bytes == 0 {
		files.Bytes = 0
		if err := n.FS.RemoveAll(files.Dir); err != nil && !errors.Is(err, os.ErrNotExist) {
			return nil, fmt.Errorf("delete the files of the columnar cache, which is turned off: %w", err)
		}
	}
	if !c.SQLEnabled {
		return nil, nil
	}
	create, err := distributed.SpillTo(n.FS, n.FS.PathJoin(c.Data, "spill"), n.engine.Room)
	return &distributed.Options{
		Self: n.cluster.self, DC: c.Datacenter, Release: n.Release, Cluster: n.cluster, Transport: n.transport, Logger: n.logger, Now: n.Host.Wall,
		Pool:    &eval.Pool{Query: cmp.Or(c.SQLQueryMemory, total/2), Total: total, Disk: c.SQLSpillSize, Create: create, CrossPairs: sqlCrossPairs},
		Timeout: time.Duration(c.SQLRequestTimeout), BlockBytes: blockBytes, Disk: files, Changed: n.engine.Changed,
		ExemptsLongWork: c.SQLRequestTimeout == config.Default().SQLRequestTimeout, Statements: &n.activity,
		PinnedVersion: n.replica.Acceptor.PinnedVersion, Waiting: n.cluster.locks.Stats.Waiting.Load,
		Readable: n.replica.Readable, Version: n.engine.Version, ShuffleRows: c.SQLShuffleRows,
		Stored: n.cluster.stored.Load, Written: n.replica.Acceptor, Store: n.engine,
		OpenSeries: func(ctx context.Context, spec *storeapi.SeriesSpec) (storeapi.SeriesReader, error) {
			return n.engine.OpenSeries(ctx, spec)
		},
		Jobs:    n.jobs,
		Garbage: func(besideRequests bool) { resources.AllowQueryGarbage(total, besideRequests) },
	}, err
}

func (c *cluster) handleSQL(in *rpc.Inbound) {
	r := c.sql.Load()
	if r == nil {
		in.Reply(nil, &rpc.RemoteError{Code: rpc.CodeNotReady, Message: "the node is not ready to run SQL queries"})
		return
	}
	r.Handle(in)
}

// Queries are those of SQL that this node was asked.
func (c *cluster) Queries() []systables.Query {
	if r := c.sql.Load(); r != nil {
		return r.Queries()
	}
	return nil
}

// servePostgres opens PostgreSQL's listener, if it has a port.
func (n *instance) servePostgres(ask security.Authenticator) error {
	c := n.Config
	if c.PostgresPort == 0 {
		return nil
	}
	l, err := n.listen(c.PostgresPort)
	if err != nil {
		return busy("postgres_port", err)
	}
	o := pgwire.Options{Engine: n.doors.engine, Logger: n.logger, Authenticate: ask, Certified: n.security.CertifiedLogin, RequireTLS: c.ClientEncryption == "required"}
	o.BeginSCRAM, o.VerifySCRAM = n.security.Passwords.BeginSCRAM, n.security.VerifySCRAM
	o.TLS, o.Requests = n.security.ClientTLS(), n.metrics.Requests()
	o.Consistency, o.CannotServe = n.cluster.defaultLevel(), n.cannotServe
	n.doors.postgres = pgwire.Serve(n.files.GuardClients(l), o)
	return nil
}

// sqlSessions returns what opens the SQL sessions of the CQL port, or nil for a node without SQL.
func (n *instance) sqlSessions() func(database string, hangUp func()) native.SQLSession {
	if !n.Config.SQLEnabled {
		return nil
	}
	return func(database string, hangUp func()) native.SQLSession {
		return pgwire.NewSession(n.doors.engine, n.logger, database, hangUp)
	}
}

// webSessions is sqlSessions for the HTTP port, whose sessions are never idle.
func (n *instance) webSessions() func(database string) *pgwire.Session {
	if !n.Config.SQLEnabled {
		return nil
	}
	return func(database string) *pgwire.Session {
		return pgwire.NewSession(n.doors.engine, n.logger, database, nil)
	}
}

// measureShuffles registers the metrics of shuffles. They are 0 while the node runs no SQL.
func measureShuffles(registry *metrics.Registry, c *cluster) {
	value := func(of func(*distributed.Runner) int64) func() float64 {
		return func() float64 {
			if r := c.sql.Load(); r != nil {
				return float64(of(r))
			}
			return 0
		}
	}
	registry.CounterFunc("nodedb_sql_shuffles_total", "Shuffles that this node has coordinated to their end.",
		value(func(r *distributed.Runner) int64 { return r.ShuffleStats.Done.Load() }))
	registry.CounterFunc("nodedb_sql_shuffle_failures_total",
		"Shuffles that this node coordinated and that failed. Their operators ran again.",
		value(func(r *distributed.Runner) int64 { return r.ShuffleStats.Failed.Load() }))
	registry.CounterFunc("nodedb_sql_shuffle_parts_total", "Partitions of shuffles that this node has computed.",
		value(func(r *distributed.Runner) int64 { return r.ShuffleStats.Parts.Load() }))
	registry.CounterFunc("nodedb_sql_shuffle_read_bytes_total", "Bytes of shuffled rows that this node has read from other nodes.",
		value(func(r *distributed.Runner) int64 { return r.ShuffleStats.Bytes.Load() }))
	registry.GaugeFunc("nodedb_sql_shuffles_active", "Shuffles that this node takes part in now.",
		value(func(r *distributed.Runner) int64 { return int64(r.ActiveShuffles()) }))
}

// measureSQL registers the counters of the columnar cache. They are 0 while the node runs no SQL.
func measureSQL(registry *metrics.Registry, c *cluster) {
	counter := func(name, help string, of func(*distributed.Stats) int64) {
		registry.CounterFunc(name, help, func() float64 {
			if r := c.sql.Load(); r != nil {
				return float64(of(r.Stats()))
			}
			return 0
		})
	}
	measureShuffles(registry, c)
	counter("nodedb_sql_blocks_agreed_total",
		"Blocks of the columnar cache that were used as they are, because enough replicas had the same rows.",
		func(s *distributed.Stats) int64 { return s.Agreed.Load() })
	counter("nodedb_sql_blocks_differed_total",
		"Blocks of the columnar cache in which replicas differed. The differing rows were read, merged and repaired.",
		func(s *distributed.Stats) int64 { return s.Differed.Load() })
	counter("nodedb_sql_blocks_unconfirmed_total",
		"Blocks of the columnar cache that were not used, because too few replicas sent their row hashes in time.",
		func(s *distributed.Stats) int64 { return s.Unconfirmed.Load() })
	counter("nodedb_sql_columnar_cache_built_rows_total", "Rows that were read to build blocks of the columnar cache.",
		func(s *distributed.Stats) int64 { return s.Built.Load() })
	counter("nodedb_sql_columnar_cache_reread_rows_total",
		"Changed or expired rows that were read again for the columnar cache, by queries or in the background.",
		func(s *distributed.Stats) int64 { return s.Reread.Load() })
	counter("nodedb_sql_columnar_cache_merges_total", "Blocks of the columnar cache that were merged with their changes.",
		func(s *distributed.Stats) int64 { return s.Merges.Load() })
	counter("nodedb_sql_hashed_bytes_total",
		"Bytes of rows that this node read and hashed, so that replicas can compare blocks of the columnar cache.",
		func(s *distributed.Stats) int64 { return s.SummedBytes.Load() })
}

// measureSQLShare registers two metrics that those of the scheduler have superseded.
func measureSQLShare(registry *metrics.Registry, c *cluster) {
	registry.GaugeFunc("nodedb_sql_cpu_share",
		"Fraction of the cores that SQL queries may use. Always 1; see nodedb_scheduler_cpu_seconds_total.",
		func() float64 { return 1 })
	registry.CounterFunc("nodedb_sql_throttled_seconds_total",
		"Total time that SQL queries and other bulk work have waited for the scheduler.",
		func() (seconds float64) {
			for _, u := range c.jobs.Scheduler().Usage() {
				if u.Class == sched.Bulk {
					seconds += u.Waited.Seconds()
				}
			}
			return seconds
		})
}
