package systables

import (
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// statisticsSource is a Source that fills the tables about this node's sizes and tombstones.
type statisticsSource interface {
	TableStatistics(row.StorageID) storeapi.TableStatistics
	TableDiskBytes(row.StorageID) uint64
}

// someKeys is the source of system.top_partitions for a role.
type someKeys struct {
	Source
	readable func(*schema.Table) bool
}

// WithKeysOf returns a source of system.top_partitions that has only the readable tables, because keys are data.
func WithKeysOf(src Source, readable func(*schema.Table) bool) Source { return someKeys{src, readable} }

// statistics calls f for each table, with a row that has the table's names.
func (e *emitter) statistics(f func(statisticsSource, *schema.Table, fields) error) error {
	some, ok := e.src.(someKeys)
	if !ok {
		some.Source = e.src
	}
	src, ok := some.Source.(statisticsSource)
	if !ok {
		return nil
	}
	for _, k := range e.catalog.Keyspaces {
		for t := range k.Tables.All() {
			if some.readable != nil && !some.readable(t) {
				continue
			}
			if err := f(src, t, fields{"keyspace_name": text(k.Name), "table_name": text(t.Name)}); err != nil {
				return err
			}
		}
	}
	return nil
}

// mebibytes rounds up, as Cassandra does.
func mebibytes(bytes int64) []byte { return bigint((bytes + 1<<20 - 1) >> 20) }

func diskUsageRows(e *emitter) error {
	return e.statistics(func(src statisticsSource, t *schema.Table, f fields) error {
		s := src.TableStatistics(t.Storage)
		if f["mebibytes"] = mebibytes(int64(src.TableDiskBytes(t.Storage))); !s.Counted.IsZero() {
			f["uncompressed_live_bytes"], f["uncompressed_dead_bytes"] = bigint(s.LiveBytes), bigint(s.DeadBytes)
		}
		return e.row(f)
	})
}

func maxPartitionRows(e *emitter) error {
	return e.statistics(func(src statisticsSource, t *schema.Table, f fields) error {
		s := src.TableStatistics(t.Storage)
		f["mebibytes"] = mebibytes(s.MaxPartitionBytes())
		return e.row(f)
	})
}

func tombstoneRows(e *emitter) error {
	return e.statistics(func(src statisticsSource, t *schema.Table, f fields) error {
		s := src.TableStatistics(t.Storage).Tombstones
		f["count"], f["max"] = bigint(s.Reads), double(float64(s.Max))
		f["p50th"], f["p99th"] = double(float64(s.P50)), double(float64(s.P99))
		return e.row(f)
	})
}

func topPartitionRows(e *emitter) error {
	return e.statistics(func(src statisticsSource, t *schema.Table, f fields) error {
		s := src.TableStatistics(t.Storage)
		kinds := map[string][]storeapi.RankedPartition{"SIZES": s.Largest, "TOMBSTONES": s.MostTombstones}
		for kind, ranked := range kinds {
			if len(ranked) == 0 {
				continue
			}
			top := integer(int32(len(ranked)))
			for _, p := range ranked {
				top = appendElement(top, appendElement(appendElement(nil, text(KeyText(t, p))), bigint(p.Value)))
			}
			f["top_type"], f["top"], f["last_update"] = text(kind), top, bigint(s.Counted.UnixMilli())
			if err := e.row(f); err != nil {
				return err
			}
		}
		return nil
	})
}

// KeyText returns a partition's key with colons between its columns, or its token if the key is too long to be kept.
func KeyText(t *schema.Table, p storeapi.RankedPartition) string {
	values, err := t.SplitPartitionKey(nil, p.Key)
	if err != nil || p.Key == nil {
		return "token " + tokenText(p.Token)
	}
	var key []byte
	for i, value := range values {
		if i > 0 {
			key = append(key, ':')
		}
		key = t.PartitionKey[i].Type.AppendText(key, value)
	}
	return string(key)
}
