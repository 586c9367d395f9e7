package query

import (
	"strings"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// allowChunksName keeps a role from giving a table the name of the chunks of a bucket that it may not read and write. A
// bucket lacks that table for a moment while it is created, and the role that made the table could choose its options.
func (e *Engine) allowChunksName(role string, p *plan.Plan) error {
	change, ok := p.Body.(*plan.Change)
	if !ok || change.Keyspace != schema.BucketKeyspace {
		return nil
	}
	name := ""
	if change.Op == schema.CreateTable {
		name = change.Name
	} else if change.More.SQL != nil {
		name = change.More.SQL.RenameTo
	}
	main, isChunks := strings.CutSuffix(name, schema.ChunksSuffix)
	if _, exists := e.exec.Catalog().Table(schema.BucketKeyspace, main); !isChunks || !exists {
		return nil
	}
	on := schema.TableResource(schema.BucketKeyspace, main)
	return e.exec.Allow(role, &plan.Plan{Needs: []plan.Need{{May: schema.MaySelect, On: on}, {May: schema.MayModify, On: on}}})
}
