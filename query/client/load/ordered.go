package load

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/formats"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
)

const (
	// DefaultSplitFrom is the size of a file from which an empty ordered table is split before the load.
	DefaultSplitFrom = 16 << 20
	// A table gets spansPerNode spans for each node, or one for each spanBytes of the file, and maxSpans at most.
	spansPerNode = 4
	spanBytes    = 256 << 20
	maxSpans     = 1024
	// samplesPerSpan keys are drawn for each span. Longer keys than maxSampledKey are not drawn.
	samplesPerSpan = 32
	maxSampledKey  = 2048
)

// sampledKey is a partition key of the file.
type sampledKey struct {
	order  []byte // sorts as the table does
	values string // as CQL
}

// splitAhead spreads an empty ordered table over the nodes, by a sample of the file's keys. Otherwise all rows would go
// to the replicas of its one span, and move later. The load goes on if that fails.
func (l *loader) splitAhead(ctx context.Context, conn Conn, nodes int) {
	if !l.ordered || !l.empty || l.index > 0 || nodes < 2 || l.in.Size < cmp.Or(l.o.SplitFrom, DefaultSplitFrom) {
		return
	}
	table := quote(l.keyspace) + "." + quote(l.table)
	cuts, err := l.sampleCuts(ctx, int(min(max(int64(spansPerNode*nodes), l.in.Size/spanBytes), maxSpans)))
	if err == nil && len(cuts) > 0 {
		_, err = conn.Query(ctx, "ALTER TABLE "+table+" SPLIT AT VALUES "+strings.Join(cuts, ", "), &wire.Params{Consistency: l.o.Consistency})
	}
	if err != nil {
		l.result.Notes = append(l.result.Notes, fmt.Sprintf("the table was not split in advance, so it splits as it grows: %v", err))
	} else if len(cuts) > 0 {
		l.result.Notes = append(l.result.Notes, "the table was split in advance at "+formats.Counted(int64(len(cuts)), "key")+" of the file")
	}
}

// sampleCuts reads the file once more, and returns the keys that divide its rows into about equal spans. There are none
// if the file can be read only once.
func (l *loader) sampleCuts(ctx context.Context, spans int) (cuts []string, err error) {
	again, done, err := l.file.Reopen()
	if again == nil {
		return nil, err
	}
	defer done()
	source := newSource(&l.o, again)
	if _, _, err := source.begin(slices.Clone(l.columns)); err != nil {
		return nil, err
	}
	if err := source.use(l.sourceTypes); err != nil {
		return nil, err
	}
	sample, err := l.drawKeys(ctx, source, spans*samplesPerSpan)
	slices.SortFunc(sample, func(a, b sampledKey) int { return bytes.Compare(a.order, b.order) })
	for i := 1; i < spans && len(sample) >= spans; i++ {
		cuts = append(cuts, sample[i*len(sample)/spans].values)
	}
	return slices.Compact(cuts), err
}

// drawKeys returns a uniform sample of the rows' partition keys (reservoir sampling).
func (l *loader) drawKeys(ctx context.Context, source rowSource, size int) (sample []sampledKey, err error) {
	random := rand.New(rand.NewPCG(1, 1))
	for rows := 0; ctx.Err() == nil; rows++ {
		w, bad, err := source.next()
		if err == io.EOF {
			return sample, nil
		} else if err != nil {
			return nil, err
		}
		slot := random.IntN(rows + 1)
		if bad != nil || slot >= size {
			continue
		}
		if key, ok := l.stmt.partitionKeyOf(w); ok && len(sample) < size {
			sample = append(sample, key)
		} else if ok {
			sample[slot] = key
		}
	}
	return nil, ctx.Err()
}

// partitionKeyOf returns false if a row's key is incomplete or too long.
func (s *statement) partitionKeyOf(w *row) (key sampledKey, ok bool) {
	var literals []string
	for position := int32(0); ; position++ {
		i := slices.IndexFunc(s.columns, func(c column) bool { return c.kind == "partition_key" && c.position == position })
		if i < 0 {
			key.values = "(" + strings.Join(literals, ", ") + ")"
			return key, len(literals) > 0
		}
		if w.unset[i] || len(w.values[i]) == 0 {
			return key, false
		}
		var err error
		if key.order, err = s.types[i].AppendKey(key.order, w.values[i], false); err != nil || len(key.order) > maxSampledKey {
			return key, false
		}
		literals = append(literals, string(s.types[i].AppendLiteral(nil, w.values[i])))
	}
}

// readOptions learns from system_schema whether the table is a series table, ordered, transactional or strict.
func (l *loader) readOptions(ctx context.Context, conn Conn) error {
	tables, err := l.schemaMaps(ctx, conn, "SELECT extensions FROM system_schema.tables", "options")
	for _, options := range tables { // A server that is not nodedb has none.
		_, l.series = options["series"]
		_, l.ordered = options[schema.OptionOrdered]
		_, l.transactional = options[schema.OptionTransactionalMode]
		_, l.strict = options["strict"]
	}
	return err
}
