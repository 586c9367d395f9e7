package retention

import (
	"context"
	"fmt"
	"strings"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Ending is for Options. What is left of a series without its points is its static columns, which reads show as a row.
// A series that never had a point keeps them, and so does one whose static columns are written meanwhile.
func (s *Summariser) Ending(ctx context.Context, t *schema.Table, to int64) (remove func() error, err error) {
	if len(t.Statics) == 0 {
		return func() error { return nil }, nil
	}
	names, at := build.Names(t.PartitionKey), t.Clustering[0]
	var quoted []string
	for _, name := range names {
		quoted = append(quoted, quote(name))
	}
	text := fmt.Sprintf("SELECT max(%s), %s FROM %s points GROUP BY %[2]s", quote(at.Name), strings.Join(quoted, ", "), nameOf(t))
	begun := s.Now().UnixMicro()
	var keys [][][]byte
	for p, more := (query.Params{Level: consistency.Quorum, PageSize: rowsAPage}), true; more; more = p.PageState != nil {
		res, err := s.run(ctx, t, text, p)
		if err != nil {
			return nil, err
		}
		for _, values := range valuesOf(res) {
			last, _ := at.Type.AppendKey(nil, values[0], at.Desc) // NULL has no time
			if tick, ok := t.PointTime(last); ok && tick < t.Series.WindowStart(to) {
				keys = append(keys, values[1:])
			}
		}
		p.PageState = res.PageState
	}
	return func() error {
		deletion := build.Delete(build.NameOf(t), build.Equal(names...), build.Names(t.Statics)...)
		planned, err := s.plan(t, deletion)
		if err != nil {
			return err
		}
		return s.write(ctx, planned, keys, begun)
	}, nil
}
