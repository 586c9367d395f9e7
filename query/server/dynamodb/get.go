package dynamodb

import (
	"cmp"
	"context"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/formats/attribute"
	"github.com/nodedb/nodedb/query/server/dynamodb/expression"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// readOptions are the parameters that all reads have. BatchGetItem returns them with its unprocessed keys.
type readOptions struct {
	ConsistentRead           bool              `json:",omitempty"`
	ProjectionExpression     *string           `json:",omitempty"`
	ExpressionAttributeNames map[string]string `json:",omitempty"`
	AttributesToGet          []string          `json:",omitempty"`
}

// projection parses what to return; nil: all. The caller finishes the scope.
func (o *readOptions) projection(scope *expression.Scope) (*expression.Paths, error) {
	if o.ProjectionExpression == nil {
		return expression.AttributesToGet(o.AttributesToGet)
	}
	if o.AttributesToGet != nil {
		return nil, bothKinds("AttributesToGet", "ProjectionExpression")
	}
	return scope.Projection(o.ProjectionExpression), nil
}

// onlyProjection is projection for a request that has no other expressions.
func (o *readOptions) onlyProjection() (*expression.Paths, error) {
	scope := expression.NewScope(o.ExpressionAttributeNames, "")
	projection, err := o.projection(&scope)
	return projection, cmp.Or(err, scope.Finish())
}

// getRequest is GetItem, or an action of TransactGetItems.
type getRequest struct {
	readOptions
	TableName              string
	Key                    attribute.Item
	ReturnConsumedCapacity *string
}

// get is the read of one item.
type get struct {
	t          *table
	at         row.Position
	projection *expression.Paths
	item       attribute.Value // what was found, whole
}

func (c *call) parseGet(r *getRequest) (g get, err error) {
	if g.projection, err = r.onlyProjection(); err != nil {
		return g, err
	}
	if g.t, err = c.open(r.TableName, schema.MaySelect); err != nil {
		return g, err
	}
	g.at, err = g.t.rowOfKey(r.Key.Value)
	return g, err
}

// partitionLevel is the consistency level of a read of one of the table's partitions.
func (t *table) partitionLevel(consistent bool) consistency.Level {
	switch {
	case !consistent:
		return consistency.LocalOne
	case t.Transactional():
		return consistency.Serial
	}
	return consistency.Quorum
}

// indexLevel is the consistency level of a read of one of a table's indexes.
func (s *Service) indexLevel(t *table, consistent bool) consistency.Level {
	if !consistent && s.exec.SpansDatacenters(t.Table) {
		return consistency.LocalQuorum
	}
	return consistency.Quorum
}

// readPage turns to any replica if the local datacenter has too few live ones for a local level, because a client of
// this API cannot choose the consistency level ONE.
func (s *Service) readPage(ctx context.Context, r *coordinator.ReadRequest) ([]byte, error) {
	if r.Level == consistency.Quorum {
		if err := s.exec.AwaitOverlap(ctx, cmp.Or(r.Table.Base, r.Table).Storage); err != nil {
			return nil, err
		}
	}
	page, err := s.exec.ReadPage(ctx, r)
	if err == nil || !r.Level.Local() || failureOf(err).name != unavailable {
		return page, err
	}
	return s.exec.ReadPage(ctx, &coordinator.ReadRequest{Level: consistency.One, Table: r.Table, Spec: r.Spec})
}

func (s *Service) read(ctx context.Context, g *get, consistent bool) error {
	now := s.exec.Cluster().Seconds()
	request := coordinator.ReadRequest{Level: g.t.partitionLevel(consistent), Table: g.t.Table, Spec: g.t.specOf(now, &g.at)}
	page, err := s.readPage(ctx, &request)
	if err == nil {
		g.item, err = g.t.find(page, &g.at, now)
	}
	return err
}

var decodeGetItem = define(metrics.OpRead, (*call).getItem).run

// runGetItem decodes the usual GetItem without encoding/json's reflection, which would take a sixth of its time.
func (c *call) runGetItem(body []byte) (any, error) {
	var r getRequest
	var usual bool
	if r.TableName, r.Key.Value, r.ConsistentRead, usual = attribute.ParseGet(body); usual {
		return c.getItem(&r)
	}
	return decodeGetItem(c, body)
}

func (c *call) getItem(r *getRequest) (any, error) {
	g, err := c.parseGet(r)
	if err != nil {
		return nil, err
	}
	used, err := newCapacity(r.ReturnConsumedCapacity)
	if err != nil {
		return nil, err
	}
	if err := c.read(c.ctx, &g, r.ConsistentRead); err != nil {
		return nil, err
	}
	if used != nil {
		used.addRead(g.t.own, attribute.ItemSize(g.item), readFactor(r.ConsistentRead))
	}
	size, err := c.chargeItem(g.item)
	if err != nil {
		return nil, err
	}
	return used.single(make(object, 0, size+64).item("Item", g.projection.Project(g.item))), nil
}
