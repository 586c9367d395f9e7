package topology

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// valueMarker is the byte of a key that precedes those of its token (schema.Ordered).
const valueMarker = 0x20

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
		table := api.OrderedTable{Table: t.Keyspace + "." + t.Name, FullName: t.FullName(), Shards: t.Ordered.Shards}
		for _, r := range ring.Place(catalog.ReplicationOf(t, ring)).Ranges() {
			span := api.Span{
				After: r.Range.Lower().String(), Through: r.Range.Upper().String(),
				From: keyAfter(t, r.Range.Lower()), Replicas: addresses(r.Replicas.Old),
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

// lostSpans names the ordered tables of a keyspace that lose all replicas of a span. The lost share of the ring says
// nothing about how much of such a table that is.
func lostSpans(st *metalog.State, keyspace string, lost map[vnodes.HostID]bool) string {
	var tables []string
	for _, t := range st.Catalog.OrderedTables() {
		if t.Keyspace != keyspace {
			continue
		}
		gone, spans := 0, st.Ring.Place(st.Catalog.ReplicationOf(t, st.Ring)).Ranges()
		for _, span := range spans {
			if len(span.Replicas.Old) > 0 && hasNoCopy(st, t, span, lost) {
				gone++
			}
		}
		if gone > 0 {
			tables = append(tables, fmt.Sprintf("%s (%d of %d)", t.Name, gone, len(spans)))
		}
	}
	return strings.Join(tables, ", ")
}

// keyAfter says about where in a table's keys the partitions behind a boundary begin.
func keyAfter(t *schema.Table, after vnodes.Boundary) string {
	if after == vnodes.FirstBoundary {
		return ""
	}
	token := after.Token
	if after.Key == "" {
		token++
	}
	shard, first := "", uint64(token)^1<<63
	if t.Ordered.Shards > 1 {
		shard, first = fmt.Sprintf("shard %d: ", t.Ordered.ShardOf(token)), first<<8
	}
	prefix := binary.BigEndian.AppendUint64(nil, first)
	switch column := t.PartitionKey[0].Type; {
	case after.Key != "":
		return shard + keyText(t, []byte(after.Key))
	case first == 0:
		return shard + "the first"
	case column.IsText():
		text, _, _ := bytes.Cut(prefix, []byte{0})
		return fmt.Sprintf("%s%q", shard, text)
	default:
		value, _, _, err := column.DecodeKeyInto(nil, append([]byte{valueMarker}, prefix...), false)
		if err == nil && column.Validate(value) == nil {
			return shard + string(column.AppendText(nil, value))
		}
	}
	return fmt.Sprintf("%s0x%x", shard, prefix)
}

// keyText shows the values that the beginning of a key has whole, and then what it has of the next.
func keyText(t *schema.Table, key []byte) string {
	var values []string
	for _, c := range t.PartitionKey {
		if len(key) < 2 {
			break
		}
		value, _, rest, err := c.Type.DecodeKeyInto(nil, key, false)
		switch {
		case c.Type.IsText() && err == nil:
			values = append(values, strconv.Quote(string(value)))
		case c.Type.IsText(): // its first byte says that there is a value
			values, rest = append(values, strconv.Quote(string(key[1:]))), nil
		case err == nil:
			values = append(values, string(c.Type.AppendText(nil, value)))
		default:
			values, rest = append(values, fmt.Sprintf("0x%x", key[1:])), nil
		}
		key = rest
	}
	return strings.Join(values, ", ")
}
