package dynamodb

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/formats/attribute"
	"github.com/nodedb/nodedb/query/server/dynamodb/expression"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// writeRequest is PutItem, UpdateItem or DeleteItem, or an action of a transaction or a batch.
type writeRequest struct {
	TableName string
	Item, Key attribute.Item

	ConditionExpression, UpdateExpression *string
	ExpressionAttributeNames              map[string]string
	ExpressionAttributeValues             attribute.Item

	Expected            map[string]expression.Test
	ConditionalOperator *string
	AttributeUpdates    map[string]expression.AttributeUpdate

	ReturnValues, ReturnValuesOnConditionCheckFailure *string
	ReturnConsumedCapacity                            *string
}

// verb is what a write does to its item.
type verb uint8

const (
	put verb = iota
	update
	remove
	expire // remove, because of the TTL
	check  // nothing: it only has a condition
)

// write is the change of one item.
//
// Invariants:
//  1. decide is a pure function of the page and the table's newest settings. It runs again after a lost round, and only
//     the outcome of its last run counts.
//  2. A write that fails or changes nothing has no mutation, and so no stream record. But see renews.
//  3. What a response says about the item as it was requires SELECT: see reads.
type write struct {
	t         *table
	verb      verb
	at        row.Position
	given     attribute.Value // the item to put, or the key
	update    *expression.Update
	condition *expression.Condition

	returns          string // ReturnValues
	returnsOnFailure bool

	// The outcome:
	before, after attribute.Value
	unmet         bool  // the condition did not hold
	renews        bool  // the row has a TTL from CQL, which the write ends even if it changes no attribute
	refused       error // the update cannot be applied to the item
}

// reads reports whether the outcome depends on the item as it was.
func (w *write) reads() bool { return w.verb == update || w.condition != nil || w.returns != "NONE" }

// parseWrite checks all of a request but its key, and the role's permissions.
func (c *call) parseWrite(v verb, r *writeRequest) (w *write, err error) {
	w = &write{verb: v, given: r.Key.Value}
	returnable := []string{"NONE", "ALL_OLD", "ALL_NEW", "UPDATED_OLD", "UPDATED_NEW"}
	if v != update {
		returnable, r.UpdateExpression, r.AttributeUpdates = returnable[:2], nil, nil
	}
	if w.returns, err = oneOf("ReturnValues", r.ReturnValues, returnable...); err != nil {
		return nil, err
	}
	onFailure, err := oneOf("ReturnValuesOnConditionCheckFailure", r.ReturnValuesOnConditionCheckFailure, "NONE", "ALL_OLD")
	if w.returnsOnFailure = onFailure == "ALL_OLD"; err != nil {
		return nil, err
	}
	if err := w.parseExpressions(r); err != nil {
		return nil, err
	}
	if w.t, err = c.table(r.TableName); err != nil {
		return nil, err
	}
	if v != check {
		err = c.allow(w.t, schema.MayModify)
	}
	if err == nil && w.reads() {
		err = c.allow(w.t, schema.MaySelect)
	}
	if v == put {
		w.given = r.Item.Value
	}
	return w, cmp.Or(err, w.checkParameters())
}

func bothKinds(legacy, expressions string) error {
	return invalid("Can not use both expression and non-expression parameters in the same request: "+
		"Non-expression parameters: {%s} Expression parameters: {%s}", legacy, expressions)
}

func (w *write) parseExpressions(r *writeRequest) (err error) {
	scope := expression.NewScope(r.ExpressionAttributeNames, r.ExpressionAttributeValues.Value)
	w.update, w.condition = scope.Update(r.UpdateExpression), scope.Condition("ConditionExpression", r.ConditionExpression)
	if r.UpdateExpression != nil || r.ConditionExpression != nil {
		if r.Expected != nil || r.AttributeUpdates != nil || r.ConditionalOperator != nil {
			return bothKinds("AttributeUpdates, Expected, ConditionalOperator", "UpdateExpression, ConditionExpression")
		}
	} else if w.condition, err = expression.Tests(r.Expected, r.ConditionalOperator); err != nil {
		return err
	}
	if w.verb == update && r.UpdateExpression == nil {
		w.update, err = expression.Updates(r.AttributeUpdates)
	}
	return cmp.Or(scope.Finish(), err)
}

func (w *write) checkParameters() error {
	switch {
	case w.reads() && !w.t.Transactional():
		return w.t.notTransactional("conditions, updates and ReturnValues")
	case w.verb == put && w.given == "":
		return missing("Item")
	case w.verb == put:
		return attribute.CheckItem(w.given)
	case w.verb == check && w.condition == nil:
		return missing("ConditionExpression")
	case w.verb == update:
		for _, name := range w.update.Attributes() {
			if slices.Contains(namesOf(w.t.own.key), name) {
				return invalidParameter("Cannot update attribute %s. This attribute is part of the key", name)
			}
		}
	}
	return nil
}

func (t *table) notTransactional(what string) error {
	return invalid("Table %s has transactional_mode = 'off', which rules out %s. To allow them, run ALTER TABLE %s WITH "+
		"transactional_mode = 'mixed_reads'", t.name, what, fullName(t.Name))
}

// locate checks the write's keys, and finds its row.
func (w *write) locate() (err error) {
	if w.verb != put {
		w.at, err = w.t.rowOfKey(w.given)
		return err
	}
	w.at, err = w.t.rowOf(w.given)
	return cmp.Or(err, w.t.checkIndexKeys(w.given, ""))
}

// decide sets the write's outcome, given a page that has its row.
func (w *write) decide(page []byte, now int64) error {
	cells, err := findRow(page, &w.at)
	if w.before = ""; cells != nil {
		w.before, err = w.t.itemOf(&w.at, cells, now)
	}
	if err != nil {
		return err
	}
	w.after, w.refused = w.before, nil
	switch w.unmet = !w.condition.Holds(w.before); {
	case w.unmet, w.verb == check:
	case w.verb == put:
		w.after = w.given
	case w.verb != update:
		w.after = ""
	case w.before != "" || w.update.Creates:
		updated, err := w.update.Apply(cmp.Or(w.before, w.given))
		if err == nil {
			err = cmp.Or(attribute.CheckItem(updated), w.t.checkIndexKeys(updated, w.before))
		}
		if w.refused = err; err == nil {
			w.after = updated
		}
	}
	w.renews = w.before != "" && !w.unmet && w.refused == nil && w.verb != check && w.t.expires(cells)
	return nil
}

// mutation returns the write of the outcome. enabled is the table's stream, or nil.
func (w *write) mutation(stamp int64, enabled *stream) coordinator.Write {
	var b row.Builder
	if enabled != nil {
		b.Add(changeCell(w, enabled, stamp))
	}
	switch {
	case w.after != "":
		b.Add(row.Cell{Column: row.Marker, Timestamp: stamp})
		b.Add(row.Cell{Column: w.t.item.ID, Timestamp: stamp, Value: []byte(w.after.Document())})
	case enabled != nil:
		b.Delete(stamp - 1) // below the change cell, and still above all that was read
	default:
		b.Delete(stamp)
	}
	rows := []row.Entry{{Clustering: w.at.Clustering, Fragment: b.Append(nil)}}
	return coordinator.Write{Table: w.t.Table, Mutation: row.Mutation{Storage: w.t.Storage, Token: w.at.Token, Key: w.at.Key, Rows: rows}}
}

// mutations returns those of the writes that change their items.
func (s *Service) mutations(writes []*write, stamp int64) (list []coordinator.Write) {
	for _, w := range writes {
		if w.after != w.before || w.renews {
			newest := cmp.Or(s.stored(w.t.Name), w.t) // a stream may have begun since the request arrived
			list = append(list, w.mutation(stamp, newest.enabledStream()))
		}
	}
	return list
}

func (s *Service) commit(ctx context.Context, txn *exec.Txn) error {
	txn.TooLargeAdvice = "send fewer items in one request"
	return s.exec.Commit(ctx, &exec.Params{Level: consistency.Overlap, Timestamp: exec.NoTimestamp}, txn)
}

// writePartition runs writes to different items of one partition, in one round. Each has an outcome of its own.
func (s *Service) writePartition(ctx context.Context, writes ...*write) error {
	t, now := writes[0].t, s.exec.Cluster().Seconds()
	if !t.Transactional() {
		return s.writeBlindly(ctx, writes)
	}
	rows := make([]*row.Position, len(writes))
	for i, w := range writes {
		rows[i] = &w.at
	}
	slices.SortFunc(rows, func(a, b *row.Position) int { return bytes.Compare(a.Clustering, b.Clustering) })
	reads := []txn.Read{{Table: t.Table, Spec: t.specOf(now, rows...)}}
	return s.commit(ctx, exec.TxnOfRows(reads, false, func(pages [][]byte, stamp int64) ([]coordinator.Write, error) {
		for _, w := range writes {
			if err := w.decide(pages[0], now); err != nil {
				return nil, err
			}
		}
		return s.mutations(writes, stamp), nil
	}))
}

// writeBlindly puts and removes items without reading them.
func (s *Service) writeBlindly(ctx context.Context, writes []*write) error {
	request, stamp := coordinator.WriteRequest{Level: consistency.Quorum, Kind: coordinator.WriteUnloggedBatch}, s.exec.Cluster().Timestamp()
	for _, w := range writes {
		if w.verb == put {
			w.after = w.given
		}
		request.Writes = append(request.Writes, w.mutation(stamp, nil))
	}
	return s.exec.WriteBlindly(ctx, &request)
}

func (c *call) putItem(r *writeRequest) (any, error)    { return c.writeItem(put, r) }
func (c *call) updateItem(r *writeRequest) (any, error) { return c.writeItem(update, r) }
func (c *call) deleteItem(r *writeRequest) (any, error) { return c.writeItem(remove, r) }

const conditionMessage = "The conditional request failed"

func (c *call) writeItem(v verb, r *writeRequest) (any, error) {
	w, err := c.parseWrite(v, r)
	if err != nil {
		return nil, err
	}
	used, err := newCapacity(r.ReturnConsumedCapacity)
	if err = cmp.Or(err, w.locate()); err != nil {
		return nil, err
	}
	if err := c.writePartition(c.ctx, w); err != nil || w.refused != nil {
		return nil, cmp.Or(err, w.refused)
	}
	if w.unmet {
		c.failedConditions.Inc()
		return nil, &failure{name: conditionFailed, message: conditionMessage, more: object{}.item("Item", w.shownOnFailure())}
	}
	used.addWrite(c, w, 1)
	return used.single(object{}.item("Attributes", w.returned())), nil
}

func (w *write) shownOnFailure() attribute.Value {
	if w.returnsOnFailure {
		return w.before
	}
	return ""
}

// returned is what ReturnValues asks for.
func (w *write) returned() (item attribute.Value) {
	switch w.returns {
	case "ALL_OLD":
		item = w.before
	case "ALL_NEW":
		item = w.after
	case "UPDATED_OLD":
		item = w.update.Project(w.before)
	case "UPDATED_NEW":
		item = w.update.Project(w.after)
	}
	if item == "" || item.Body() == "" {
		return ""
	}
	return item
}
