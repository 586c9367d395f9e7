package topology

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// listSpans describes the spans of all ordered tables on a ring.
func listSpans(catalog *schema.Catalog, ring *vnodes.Ring) (list []api.OrderedTable) {
	addresses := func(nodes []*vnodes.Node) []string {
		all := []string{}
		for _, n := range nodes {
			all = append(all, n.Address)
		}
		return all
	}
	for _, t := range catalog.OrderedTables() {
		table := api.OrderedTable{Table: t.Keyspace + "." + t.Name, Shards: t.Ordered.Shards}
		for _, r := range ring.Place(catalog.ReplicationOf(t, ring)).Ranges() {
			span := api.Span{
				After: fmt.Sprint(int64(r.Range.Start)), Through: fmt.Sprint(int64(r.Range.End)),
				From: keyAfter(t, r.Range.Start), Replicas: addresses(r.Replicas.Old),
			}
			if r.Replicas.Moving() {
				span.MovingTo = addresses(r.Replicas.New)
			}
			table.Spans = append(table.Spans, span)
		}
		list = append(list, table)
	}
	return list
}

// keyAfter says about where in a table's keys the tokens after one begin.
func keyAfter(t *schema.Table, after vnodes.Token) string {
	if after == vnodes.MinToken {
		return ""
	}
	shard, first := "", uint64(after+1)^1<<63
	if shards := uint64(t.Ordered.Shards); shards > 1 {
		shard, first = fmt.Sprintf("shard %d: ", ((first>>56+1)*shards-1)/256), first<<8
	}
	prefix := binary.BigEndian.AppendUint64(nil, first)
	switch column := t.PartitionKey[0].Type; {
	case first == 0:
		return shard + "all"
	case column.IsText():
		text, _, _ := bytes.Cut(prefix, []byte{0})
		return fmt.Sprintf("%s%q", shard, text)
	case column.Kind == types.Int:
		return fmt.Sprint(shard, int32(uint32(first>>32)^1<<31))
	case column.Kind == types.Bigint:
		return fmt.Sprint(shard, int64(first^1<<63))
	}
	return fmt.Sprintf("%s0x%x", shard, prefix)
}
