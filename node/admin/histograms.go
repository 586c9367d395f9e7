package node

import (
	"bytes"
	"context"
	"net/http"
	"slices"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// Bounds of a sample of a table. Tokens are hashes, so the first partitions are as good as any.
const (
	samplePartitions = 10_000
	samplePages      = 256 // of 1 MiB
)

// Histograms are of tables on one node.
type Histograms struct {
	Tables []TableHistograms `json:"tables"`
}

// TableHistograms has the times of requests that the node coordinated since its start, and the sizes of a sample of its partitions.
type TableHistograms struct {
	Keyspace string      `json:"keyspace"`
	Table    string      `json:"table"`
	Reads    Percentiles `json:"read_micros" doc:"of one partition; 0 of a row from the node's own cache"`
	Writes   Percentiles `json:"write_micros" doc:"without conditions; a batch counts for its first table"`
	Bytes    Percentiles `json:"partition_bytes" doc:"before compression"`
	Cells    Percentiles `json:"partition_cells"`
}

// Percentiles are all 0 where nothing was counted.
type Percentiles struct {
	Count int64 `json:"count"`
	P50   int64 `json:"p50"`
	P75   int64 `json:"p75"`
	P95   int64 `json:"p95"`
	P98   int64 `json:"p98"`
	P99   int64 `json:"p99"`
	Min   int64 `json:"min"`
	Max   int64 `json:"max"`
}

func percentiles(count int64, atRank func(int64) int64) Percentiles {
	if count == 0 {
		return Percentiles{}
	}
	at := func(percent int64) int64 { return atRank((count*percent + 99) / 100) }
	return Percentiles{count, at(50), at(75), at(95), at(98), at(99), atRank(1), atRank(count)}
}

func percentilesOf(values []int64) Percentiles {
	slices.Sort(values)
	return percentiles(int64(len(values)), func(rank int64) int64 { return values[rank-1] })
}

func (n *Node) histograms(r *http.Request) (all Histograms, err error) {
	tables, err := TablesNamed(n.cluster.Catalog(), r.URL.Query()["table"])
	for _, t := range tables {
		s, err := n.samplePartitions(r.Context(), t.Storage)
		if err != nil {
			return all, err
		}
		times := n.coordinator.TimesOf(t.Storage)
		all.Tables = append(all.Tables, TableHistograms{t.Keyspace, t.Name, percentiles(times.Reads.Count(), times.Reads.AtRank),
			percentiles(times.Writes.Count(), times.Writes.AtRank), percentilesOf(s.bytes), percentilesOf(s.cells)})
	}
	return all, err
}

// partitionSample has an entry for each partition; key is the last one's.
type partitionSample struct {
	bytes, cells []int64
	key          []byte
}

// samplePartitions counts the partition in which the pages run out as far as it was read: it may be the largest.
func (n *Node) samplePartitions(ctx context.Context, table row.StorageID) (s partitionSample, err error) {
	spec := storage.ReadSpec{Storage: table, Range: vnodes.Range{Start: vnodes.MinToken, End: vnodes.MaxToken}, Now: n.clock.Seconds()}
	var page []byte
	for range samplePages {
		if page, err = n.engine.Read(ctx, &spec, page); err != nil {
			return s, err
		}
		stop, err := s.add(page)
		if stop == nil {
			return s, err
		}
		spec.After = clonePosition(stop)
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
