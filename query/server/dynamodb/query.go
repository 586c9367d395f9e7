package dynamodb

import (
	"bytes"
	"cmp"
	"math"
	"math/bits"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/formats/attribute"
	"github.com/nodedb/nodedb/query/server/dynamodb/expression"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
	"github.com/nodedb/nodedb/vnodes/types"
)

const maxSegments = 1_000_000

// searchRequest has the parameters that Query and Scan share.
type searchRequest struct {
	readOptions
	TableName                 string
	IndexName, Select         *string
	Limit                     *int
	ExclusiveStartKey         attribute.Item
	FilterExpression          *string
	ExpressionAttributeValues attribute.Item
	ConditionalOperator       *string
	ReturnConsumedCapacity    *string
}

type queryRequest struct {
	searchRequest
	KeyConditionExpression     *string
	KeyConditions, QueryFilter map[string]expression.Test
	ScanIndexForward           *bool
}

type scanRequest struct {
	searchRequest
	ScanFilter             map[string]expression.Test
	Segment, TotalSegments *int
}

// search is a Query or a Scan.
type search struct {
	pager
	filter     *expression.Condition
	projection *expression.Paths
	counts     bool // it returns no items
	consistent bool
	used       *capacity
}

// parseSearch checks what Query and Scan share. The caller finishes the scope.
func (c *call) parseSearch(r *searchRequest, scope *expression.Scope, legacyFilter map[string]expression.Test) (*search, error) {
	s := &search{consistent: r.ConsistentRead}
	var errs [4]error
	s.used, errs[0] = newCapacity(r.ReturnConsumedCapacity)
	s.limit, errs[1] = limitOf(r.Limit, math.MaxInt32)
	s.projection, errs[2] = r.projection(scope)
	s.filter, errs[3] = expression.Tests(legacyFilter, r.ConditionalOperator)
	if (r.FilterExpression != nil || r.ProjectionExpression != nil) && (legacyFilter != nil || r.AttributesToGet != nil) {
		return nil, bothKinds("AttributesToGet, QueryFilter, ScanFilter", "ProjectionExpression, FilterExpression")
	}
	if r.FilterExpression != nil {
		s.filter = scope.Condition("FilterExpression", r.FilterExpression)
	}
	t, err := c.open(r.TableName, schema.MaySelect)
	if err = cmp.Or(err, cmp.Or(errs[:]...), scope.Err()); err != nil {
		return nil, err
	}
	if s.source, err = t.sourceOf(r); err != nil {
		return nil, err
	}
	if r.ExclusiveStartKey.Value != "" {
		after, err := s.positionOf(r.ExclusiveStartKey.Value)
		if err != nil {
			return nil, err
		}
		after.Done, s.spec.After = len(s.columns) == 1, &after
	}
	return s, s.parseSelect(r)
}

func (t *table) sourceOf(r *searchRequest) (*source, error) {
	if r.IndexName == nil {
		return t.own, nil
	}
	switch x := t.settings.index(*r.IndexName); {
	case x == nil:
		return nil, invalid("The table does not have the specified index: %.255s", *r.IndexName)
	case r.ConsistentRead && !x.Local:
		return nil, invalid("Consistent reads are not supported on global secondary indexes")
	}
	return t.indexes[*r.IndexName], nil
}

func (s *search) parseSelect(r *searchRequest) error {
	const all, projected, specific, count = "ALL_ATTRIBUTES", "ALL_PROJECTED_ATTRIBUTES", "SPECIFIC_ATTRIBUTES", "COUNT"
	selected, err := oneOf("Select", r.Select, all, projected, specific, count)
	switch {
	case r.Select == nil && s.projection != nil:
		selected = specific
	case r.Select == nil && s.index != nil:
		selected = projected
	}
	partial := s.projected != nil && !s.index.Local // a local index also returns the attributes that it does not project
	if partial || selected == projected || selected == count {
		s.counted = s.projected
	}
	switch s.counts = selected == count; {
	case err != nil:
		return err
	case (selected == specific) != (s.projection != nil):
		return invalid("Select must be %s if AttributesToGet or ProjectionExpression is given, and only then", specific)
	case selected == projected && s.index == nil:
		return invalid("%s can be used only with an IndexName", projected)
	case selected == projected:
		s.projection = s.projected
	case selected == all && partial:
		return invalidParameter("Select type %s is not supported for global secondary index %s because its projection type is not ALL", all, s.index.Name)
	case selected == specific && partial:
		shown := s.projected.Attributes()
		if others := slices.DeleteFunc(s.projection.Attributes(), func(name string) bool { return slices.Contains(shown, name) }); len(others) > 0 {
			return invalidParameter("Global secondary index %s does not project [%.500s]", s.index.Name, strings.Join(others, ", "))
		}
	}
	return nil
}

func (c *call) query(r *queryRequest) (any, error) {
	scope := expression.NewScope(r.ExpressionAttributeNames, r.ExpressionAttributeValues.Value)
	s, err := c.parseSearch(&r.searchRequest, &scope, r.QueryFilter)
	if err != nil {
		return nil, err
	}
	key, err := r.keyCondition(&scope, s.source)
	if err != nil {
		return nil, err
	}
	for _, name := range s.filter.Attributes() {
		if slices.Contains(namesOf(s.key), name) {
			return nil, invalid("A query's filter can only contain non-primary key attributes: Primary key attribute: %s", name)
		}
	}
	if s.spec.Key, err = s.keyValue(0, key.Partition); err != nil {
		return nil, err
	}
	rows, err := s.sliceOf(key)
	if err != nil {
		return nil, err
	}
	s.spec.Token, s.spec.Slices = vnodes.PartitionToken(s.spec.Key), []storeapi.Slice{rows}
	s.spec.Reverse = r.ScanIndexForward != nil && !*r.ScanIndexForward
	if err := s.checkQueryStart(rows); err != nil {
		return nil, err
	}
	if s.level = s.t.partitionLevel(r.ConsistentRead); s.index != nil {
		s.level = c.indexLevel(s.t, r.ConsistentRead)
	}
	return c.answer(s)
}

func (r *queryRequest) keyCondition(scope *expression.Scope, s *source) (expression.KeyCondition, error) {
	parameter := "KeyConditions"
	condition, err := expression.Tests(r.KeyConditions, nil)
	switch {
	case r.KeyConditionExpression != nil && r.KeyConditions != nil:
		err = bothKinds("KeyConditions", "KeyConditionExpression")
	case r.KeyConditionExpression != nil:
		parameter = "KeyConditionExpression"
		condition = scope.Condition(parameter, r.KeyConditionExpression)
	case r.KeyConditions == nil:
		err = invalid("Either the KeyConditions or KeyConditionExpression parameter must be specified in the request")
	}
	if err = cmp.Or(err, scope.Finish()); err != nil {
		return expression.KeyCondition{}, err
	}
	names := append(namesOf(s.key), "")
	return condition.OnKey(parameter, names[0], names[1])
}

// sliceOf returns the rows whose sort key meets a condition. Clustering keys that begin with a value's encoding lie
// between that encoding and the same followed by 0xFF.
func (s *source) sliceOf(key expression.KeyCondition) (rows storeapi.Slice, err error) {
	var value, first, last []byte
	for _, v := range key.Sort {
		if value, err = s.keyValue(1, v); err != nil {
			return rows, err
		}
		if last, err = s.stored.AppendClustering(nil, [][]byte{value}); err != nil {
			return rows, err
		}
		if first == nil {
			first = last
		}
	}
	switch behind := append(slices.Clip(last), 0xFF); key.Op {
	case "=", "BETWEEN":
		rows = storeapi.Slice{Start: first, End: behind}
	case "<":
		rows.End = first
	case "<=":
		rows.End = behind
	case ">":
		rows.Start = behind
	case ">=":
		rows.Start = first
	case "begins_with":
		rows.Start = first
		if next := successor(value); next != nil { // it need not be text, but text and blobs are encoded alike
			rows.End, err = types.BlobType.AppendKey(nil, next, false)
		}
	}
	return rows, err
}

// successor returns the least bytes that are greater than all with a prefix, or nil if there are none.
func successor(prefix []byte) []byte {
	for i, b := range slices.Backward(prefix) {
		if b < 0xFF {
			return append(slices.Clone(prefix[:i]), b+1)
		}
	}
	return nil
}

func (s *search) checkQueryStart(rows storeapi.Slice) error {
	switch after := s.spec.After; {
	case after == nil:
	case len(s.columns) == 1:
		return invalid("The query can return at most one item, so it cannot have an ExclusiveStartKey")
	case !bytes.Equal(after.Key, s.spec.Key), bytes.Compare(after.Clustering, rows.Start) < 0,
		rows.End != nil && bytes.Compare(after.Clustering, rows.End) >= 0:
		return invalid("The provided starting key is outside query boundaries based on provided conditions")
	}
	return nil
}

func (c *call) scan(r *scanRequest) (any, error) {
	scope := expression.NewScope(r.ExpressionAttributeNames, r.ExpressionAttributeValues.Value)
	s, err := c.parseSearch(&r.searchRequest, &scope, r.ScanFilter)
	if err = cmp.Or(err, scope.Finish()); err != nil {
		return nil, err
	}
	c.watched.Tally.Scans()
	if level := c.Engine.ScansForbiddenBy(c.session); level != "" {
		return nil, exec.ScanRefusal(c.session.Identity, level, s.t.name)
	}
	switch s.spec.Range = wholeRing; {
	case r.Segment == nil && r.TotalSegments == nil:
	case r.Segment == nil || r.TotalSegments == nil:
		return nil, invalid("Segment and TotalSegments must be specified together")
	case *r.TotalSegments > maxSegments || *r.Segment < 0 || *r.Segment >= *r.TotalSegments:
		return nil, invalid("TotalSegments must be from 1 to %d, and Segment from 0 to one less than TotalSegments", maxSegments)
	default:
		s.spec.Range = vnodes.Range{Start: segmentStart(*r.Segment, *r.TotalSegments), End: segmentStart(*r.Segment+1, *r.TotalSegments)}
	}
	if after := s.spec.After; after != nil && (after.Token <= s.spec.Range.Start || after.Token > s.spec.Range.End) {
		return nil, invalid("The provided ExclusiveStartKey does not map to the provided Segment and TotalSegments values")
	}
	switch {
	case s.index != nil:
		s.level = c.indexLevel(s.t, r.ConsistentRead)
	case r.ConsistentRead:
		s.level = consistency.Quorum
	default:
		s.level = consistency.LocalOne
	}
	return c.answer(s)
}

var wholeRing = vnodes.Range{Start: vnodes.MinToken, End: vnodes.MaxToken}

// segmentStart returns the token before the first of a segment. Segments divide the ring evenly.
func segmentStart(segment, total int) vnodes.Token {
	if segment == total {
		return vnodes.MaxToken
	}
	offset, _ := bits.Div64(uint64(segment), 0, uint64(total))
	return vnodes.Token(offset ^ 1<<63)
}

// answer reads a page. Limit and the page's size count the items before the filter.
func (c *call) answer(s *search) (any, error) {
	if s.index != nil && !c.isBuilt(s.source) {
		return nil, invalid("Cannot read from backfilling global secondary index: %s", s.index.Name)
	}
	var items []attribute.Value
	matched := 0
	err := s.read(c.ctx, c.Service, func(_ *row.Position, item attribute.Value) {
		if s.index != nil && !s.index.Local {
			item = s.projected.Project(item)
		}
		if !s.filter.Holds(item) {
			return
		}
		if matched++; !s.counts { // the items of a local index may be far larger than the page that counts them
			items = append(items, s.projection.Project(item))
		}
	})
	c.watched.Tally.Read(s.count)
	c.watched.Returned = len(items)
	for i := 0; i < len(items) && err == nil; i++ {
		_, err = c.chargeItem(items[i])
	}
	if err != nil {
		return nil, err
	}
	o := object{}.number("Count", matched).number("ScannedCount", s.count).item("LastEvaluatedKey", s.lastKey)
	if !s.counts {
		o = o.items("Items", items)
	}
	s.used.addRead(s.source, s.bytes, readFactor(s.consistent))
	return s.used.single(o), nil
}
