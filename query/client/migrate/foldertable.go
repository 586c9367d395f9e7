package migrate

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/query/client/cells"
	"github.com/nodedb/nodedb/query/client/sstable"
	"github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/vnodes/types"
)

var dropInSchema = regexp.MustCompile(`(?m)^ALTER TABLE \S+ DROP ("(?:[^"]|"")+"|\w+) USING TIMESTAMP (\d+)`)

// makeFromFiles runs a snapshot's schema. A table that was there is not altered: that would drop a column again.
func (m *migration) makeFromFiles(ctx context.Context, s *snapshot) error {
	if err := m.makeKeyspace(ctx, &keyspace{name: s.keyspace, replication: map[string]string{"replication_factor": "3"}}); err != nil {
		return err
	}
	there, err := cells.Tables(ctx, m.to, s.keyspace, s.table)
	if err != nil && !errors.Is(err, cells.ErrTable) {
		return err
	}
	for _, statement := range syntax.Split(notForHere.ReplaceAllString(s.schema, "")).Statements {
		cql := statement.Text
		if len(there) > 0 && strings.HasPrefix(cql, "ALTER") {
			continue
		}
		if _, err := m.to.Exec(ctx, cql); err != nil && !s.view && !strings.Contains(cql, "INDEX") {
			return fmt.Errorf("%w: %s.%s: %w", ErrSchema, s.keyspace, s.table, err)
		} else if err != nil {
			m.note("%s.%s: an index or view was not made: %v", s.keyspace, s.table, err)
		}
	}
	return nil
}

// dropped gives, of a table's columns that were dropped and added again, up to which write time files have what is gone.
func (s *snapshot) dropped(t *cells.Table) map[int]int64 {
	times := map[int]int64{}
	for _, drop := range dropInSchema.FindAllStringSubmatch(s.schema, -1) {
		at, _ := strconv.ParseInt(drop[2], 10, 64)
		times[slices.IndexFunc(t.Columns, func(c cells.Column) bool { return c.Name == unquoted.Replace(drop[1]) })] = at
	}
	return times
}

// sums adds a row's shards up. A counter that was deleted stays so, as in Cassandra.
func (r *mergedRow) sums(shadow int64) (all []cells.Cell) {
	sums := map[int]int64{}
	for at, c := range r.cells {
		if deletion, deleted := r.cells[cellName{column: at.column}]; c.Time > shadow && (!deleted || deletion.Time <= shadow) {
			sums[at.column] += c.Sum()
		}
	}
	for column, sum := range sums {
		all = append(all, cells.Cell{Column: column, Value: types.AppendInt64(nil, sum)})
	}
	slices.SortFunc(all, func(a, b cells.Cell) int { return a.Column - b.Column })
	return all
}

// newer says whether a cell takes another's place.
func (m *merged) newer(a, b *sstable.Cell) bool {
	if m.t.Counter && string(a.Value) != string(b.Value) {
		return string(a.Value) > string(b.Value)
	}
	return wins(a, b)
}
