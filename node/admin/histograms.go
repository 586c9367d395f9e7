package admin

import (
	"bytes"
	"context"
	"net/http"
	"slices"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// Bounds of a sample of a table. Tokens are hashes, so the first partitions are as good as any.
const (
	samplePartitions = 10_000
	samplePages      = 256 // of 1 MiB
)

func percentiles(count int64, atRank func(int64) int64) api.Percentiles {
	if count == 0 {
		return api.Percentiles{}
	}
	at := func(percent int64) int64 { return atRank((count*percent + 99) / 100) }
	return api.Percentiles{
		Count: count, P50: at(50), P75: at(75), P95: at(95), P98: at(98), P99: at(99), Min: atRank(1), Max: atRank(count),
	}
}

// microseconds returns the percentiles of latencies. Each is the upper bound of its bucket.
func microseconds(d *metrics.Distribution) api.Percentiles {
	return percentiles(d.Count(), func(rank int64) int64 { return d.AtRank(rank).Microseconds() })
}

func percentilesOf(values []int64) api.Percentiles {
	slices.Sort(values)
	return percentiles(int64(len(values)), func(rank int64) int64 { return values[rank-1] })
}

func (a *API) histograms(r *http.Request) (all api.Histograms, err error) {
	tables, err := a.Cluster.Catalog().TablesNamed(r.URL.Query()["table"])
	for _, t := range tables {
		s, err := a.samplePartitions(r.Context(), t.Storage)
		if err != nil {
			return all, err
		}
		sizes, counted := percentilesOf(s.bytes), a.Store.Statistics.Of(t.Storage, a.Clock.Time())
		if !s.whole { // a sample rarely has the largest partition
			sizes.Max = max(sizes.Max, counted.MaxPartitionBytes())
		}
		times := a.Coordinator.TimesOf(t.Storage)
		all.Tables = append(all.Tables, api.TableHistograms{
			Keyspace: t.Keyspace, Table: t.Name,
			Reads:  microseconds(new(times.Reads.Snapshot())),
			Writes: microseconds(new(times.Writes.Snapshot())),
			Bytes:  sizes, Cells: percentilesOf(s.cells),
		})
	}
	return all, err
}

// partitionSample has an entry for each partition; key is the last one's.
type partitionSample struct {
	bytes, cells []int64
	key          []byte
	whole        bool // it has all partitions
}

// samplePartitions counts the partition in which the pages run out as far as it was read: it may be the largest.
func (a *API) samplePartitions(ctx context.Context, table row.StorageID) (s partitionSample, err error) {
	spec := storeapi.ReadSpec{Storage: table, Range: vnodes.Range{Start: vnodes.MinToken, End: vnodes.MaxToken}, Now: a.Clock.Seconds()}
	var page []byte
	for range samplePages {
		if page, err = a.Store.Read(ctx, &spec, page); err != nil {
			return s, err
		}
		stop, err := s.add(page)
		if stop == nil {
			return s, err
		}
		spec.After = stop.Clone()
	}
	return s, nil
}

// add takes a page, and says where to go on; nil: nowhere.
func (s *partitionSample) add(page []byte) (*row.Position, error) {
	var r row.PageReader
	for r.Reset(page); ; {
		switch event, err := r.Next(); {
		case err != nil:
			return nil, err
		case event == row.PageEnd:
			s.whole = r.Stop() == nil
			return r.Stop(), nil
		case event == row.PageRow:
			s.bytes[len(s.bytes)-1] += int64(len(r.Clustering) + len(r.Row))
			from, to := r.Row.Span(row.Marker) // no cell to Cassandra
			s.cells[len(s.cells)-1] += int64(r.Row.Len() - (to - from))
		case len(s.bytes) > 0 && bytes.Equal(r.Key, s.key): // it goes on from the page before
		case len(s.bytes) == samplePartitions:
			return nil, nil
		default:
			s.key = append(s.key[:0], r.Key...)
			s.bytes, s.cells = append(s.bytes, int64(len(r.Key)+len(r.HeaderBytes))), append(s.cells, int64(r.Header.Static.Len()))
		}
	}
}
