package admin

import (
	"context"
	"errors"
	"math"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/query/server/httpapi"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

const (
	maxCountedTables = 50 // in one request

	// A sample ends at the first of these limits. Pages end early if rows are large or deleted.
	sampledRows  = 10_000
	sampledPages = 4

	// minSampledPartitions is how many partitions a sample needs for their tokens to say how dense the others are.
	minSampledPartitions = 100
	sampledSeriesBytes   = 4 << 20
)

var wholeRing = vnodes.Range{Start: vnodes.MinToken, End: vnodes.MaxToken}

func rowsRoute(a *API) httpapi.Extra {
	return forEverybody(jsonRoute(http.MethodGet, "/v1/rows", "rowCounts", "Estimate the number of rows of tables",
		"A table of fewer than 10,000 rows is usually counted, at consistency level ONE. Each table requires SELECT.",
		func(r *http.Request) (api.RowCounts, error) {
			space := sync.OnceValue(func() api.Space { return a.Space(r.Context()) })
			return rowCounter{a, httpapi.RoleOf(r), space}.countAll(sched.AsBulk(r.Context()), r.URL.Query()["table"])
		}, httpapi.Repeated("table", "a KEYSPACE.TABLE or DATABASE.SCHEMA.TABLE; from 1 to 50 of them").Required()))
}

// rowCounter serves one request for row counts. Its work for a table does not grow with the table.
type rowCounter struct {
	node  *API
	role  string
	space func() api.Space
}

func (c rowCounter) countAll(ctx context.Context, names []string) (all api.RowCounts, _ error) {
	if len(names) == 0 || len(names) > maxCountedTables {
		return all, wire.Errorf(wire.CodeInvalid, "name from 1 to %d tables, each as table=KEYSPACE.TABLE; got %d",
			maxCountedTables, len(names))
	}
	for _, name := range names {
		rows, status, err := c.count(ctx, name)
		if ctx.Err() != nil {
			return all, ctx.Err()
		}
		one := api.RowCount{Table: name, Rows: rows, Status: status}
		if err != nil {
			one = api.RowCount{Table: name, Status: api.RowsFailed, Error: err.Error()}
		}
		all.Tables = append(all.Tables, one)
		all.FullNames.Add(c.node.Cluster.Catalog(), name)
	}
	return all, nil
}

func (c rowCounter) count(ctx context.Context, name string) (rows int64, status string, err error) {
	catalog := c.node.Cluster.Catalog().Public()
	keyspace, table, _ := strings.Cut(name, ".")
	t, ok := catalog.Table(keyspace, table)
	if !ok {
		return 0, "", schema.ErrNoTable
	}
	if access := catalog.Roles.Access(c.role); c.role != "" && c.node.Config.Authorizer != "AllowAllAuthorizer" &&
		(access == nil || !access.May(schema.MaySelect, schema.TableResource(keyspace, table))) {
		return 0, api.RowsDenied, nil
	}
	s, err := c.sample(ctx, t)
	if err != nil || s.stop == nil {
		return s.rows, api.RowsCounted, err
	}
	// Tokens are the best guide if each partition is one row. Otherwise the sample may have missed the largest ones.
	var byTokens, estimate float64
	if t.Ordered == nil && s.partitions >= minSampledPartitions {
		byTokens = float64(s.rows) / vnodes.Range{Start: vnodes.MinToken, End: s.stop.Token}.Share()
	}
	if byTokens == 0 || len(t.Clustering) > 0 {
		estimate, err = c.byStatistics(ctx, t)
	}
	if estimate <= float64(s.rows) {
		estimate = byTokens
	}
	if estimate <= float64(s.rows) {
		return s.rows, api.RowsAtLeast, err
	}
	return int64(math.Round(estimate)), api.RowsEstimated, err
}

// rowSample describes the first live rows of a table, in the order of tokens.
type rowSample struct {
	rows, partitions int64
	stop             *row.Position // nil: the table has no further rows
}

// sample reads from one replica of each range. The reads do not count as the table's traffic.
func (c rowCounter) sample(ctx context.Context, t *schema.Table) (s rowSample, _ error) {
	now, until := c.node.Clock.Seconds(), time.Now().Add(c.node.Coordinator.Timeouts().Range)
	read := func(ctx context.Context, r *coordinator.ReadRequest, done func([]byte, error)) {
		c.node.Coordinator.SendRead(ctx, r, until, done)
	}
	for range sampledPages {
		page, err := coordinator.ReadAndWait(ctx, read, &coordinator.ReadRequest{
			Level: consistency.One, Table: t, Spec: storeapi.ReadSpec{
				Storage: t.Storage, Range: wholeRing, After: s.stop, Count: true, Now: now,
				RowLimit: sampledRows - int(s.rows),
			},
		})
		if err == nil {
			err = s.add(page, now)
		}
		if err != nil || s.stop == nil || s.rows >= sampledRows {
			return s, err
		}
	}
	return s, nil
}

func (s *rowSample) add(page []byte, now int64) error {
	var r row.PageReader
	r.Reset(page)
	var static int64 // 1 while the partition counts as a row only for its static columns
	for {
		event, err := r.Next()
		switch {
		case err != nil:
			return err
		case event == row.PageEnd:
			s.stop = r.Stop()
			return nil
		case event == row.PagePartition:
			s.partitions++
			static = 0
			resumed := s.stop != nil && s.stop.Clustering != nil && string(s.stop.Key) == string(r.Key)
			if !resumed && len(r.Header.Static) > 0 && row.View(r.Header.Static).LiveAt(now) {
				s.rows, static = s.rows+1, 1
			}
		case event == row.PageCount:
			s.rows, static = s.rows+int64(r.Count)-static, 0
		case event == row.PageRow && len(r.Row) > 0 && r.Row.LiveAt(now):
			s.rows, static = s.rows+1-static, 0
		}
	}
}

// byStatistics estimates the rows from what the nodes that answer know of their replicas. It returns 0 if they know
// nothing.
func (c rowCounter) byStatistics(ctx context.Context, t *schema.Table) (float64, error) {
	place, _, ok := c.node.Cluster.View().PlacementOf(t)
	if !ok {
		return 0, schema.ErrNoTable
	}
	var rows, bytes float64
	answered := map[string]bool{}
	for _, table := range c.space().Tables {
		if table.Keyspace != t.Keyspace || table.Table != t.Name {
			continue
		}
		for _, n := range table.Nodes {
			answered[n.Address] = n.Counted != nil || t.Series != nil
			rows += float64(n.Entries) * float64(n.LiveBytes) / float64(max(1, n.LiveBytes+n.WaitingBytes))
			bytes += max(float64(n.LiveBytes), float64(n.DiskBytes))
		}
	}
	var replicas, own float64 // how many times those nodes hold the table, and how much of it this node holds
	for _, r := range place.Ranges() {
		for _, n := range r.Replicas.Old {
			if answered[n.Address] {
				replicas += r.Range.Share()
			}
			if n.ID == c.node.Self {
				own += r.Range.Share()
			}
		}
	}
	if replicas == 0 {
		return 0, nil
	}
	if t.Series == nil {
		return rows / replicas, nil
	}
	points, read, err := c.samplePoints(ctx, t) // the statistics count a chunk of points as one entry
	if read < sampledSeriesBytes && own > 0 {
		return float64(points) / own, err
	}
	return float64(points) * max(1, bytes/replicas/float64(max(1, read))), err
}

// samplePoints counts the first points that this node has of a series table, without decoding their chunks.
func (c rowCounter) samplePoints(ctx context.Context, t *schema.Table) (points, bytes int, err error) {
	ctx, task, end := sched.Join(ctx)
	defer end()
	scan, err := c.node.Store.OpenSeries(ctx,
		&storeapi.SeriesSpec{Storage: t.Storage, Range: wholeRing, MinTime: math.MinInt64, MaxTime: math.MaxInt64})
	if err != nil {
		return 0, 0, err
	}
	var chunk series.Chunk
	for err == nil && bytes < sampledSeriesBytes && scan.NextSeries() {
		bytes += len(scan.Key)
		for err == nil && bytes < sampledSeriesBytes && scan.NextPiece() {
			points += len(scan.Piece.Rows)
			bytes += len(scan.Piece.Chunk) + series.RowBytes(scan.Piece.Rows)
			if scan.Piece.Chunk != nil {
				err = chunk.Open(scan.Piece.Chunk)
				points += chunk.Rows
			}
			task.Checkpoint()
		}
	}
	return points, bytes, errors.Join(err, scan.Close())
}
