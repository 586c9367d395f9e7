package dynamodb

import (
	"bytes"
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/exec"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/formats/attribute"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Limits of a transaction, as DynamoDB has them.
const (
	maxTransactItems = 100
	maxTransactBytes = 4 << 20
	maxTokenBytes    = 36
	tokenSeconds     = 600
)

var errSameItem = invalid("Transaction request cannot include multiple operations on one item")

type transactAction struct{ Put, Update, Delete, ConditionCheck *writeRequest }

type transactWriteRequest struct {
	TransactItems          []transactAction
	ClientRequestToken     *string
	ReturnConsumedCapacity *string
}

// reason is an entry of CancellationReasons.
type reason struct {
	Code    string
	Message string         `json:",omitempty"`
	Item    attribute.Item `json:",omitzero"`
}

func noReasons(n int) []reason { return slices.Repeat([]reason{{Code: "None"}}, n) }

func canceled(reasons []reason) error {
	var codes []string
	for _, r := range reasons {
		codes = append(codes, r.Code)
	}
	return &failure{
		name: transactionCanceled, more: object{}.value("CancellationReasons", reasons),
		message: "Transaction cancelled, please refer cancellation reasons for specific reasons [" + strings.Join(codes, ", ") + "]",
	}
}

// transact commits a transaction of n actions. One that lost to others until its deadline is canceled, as in DynamoDB.
func (c *call) transact(n int, txn *exec.Txn) error {
	err := c.commit(c.ctx, txn)
	if e, ok := errors.AsType[*wire.Error](err); ok && e.Code == wire.CodeOverloaded && e.State == "40001" {
		return canceled(slices.Repeat([]reason{{Code: "TransactionConflict", Message: e.Message}}, n))
	}
	return err
}

func (c *call) transactWriteItems(r *transactWriteRequest) (any, error) {
	used, err := newCapacity(r.ReturnConsumedCapacity)
	if err = cmp.Or(err, checkLength("TransactItems", len(r.TransactItems), 1, maxTransactItems)); err != nil {
		return nil, err
	}
	writes, err := c.parseActions(r.TransactItems)
	if err != nil {
		return nil, err
	}
	tx := writeTransaction{Service: c.Service, writes: writes, now: c.exec.Cluster().Seconds()}
	if r.ClientRequestToken != nil {
		if tx.token, err = c.newToken(*r.ClientRequestToken); err != nil {
			return nil, err
		}
	}
	if err := c.transact(len(writes), exec.TxnOfRows(tx.reads(), false, tx.decide)); err != nil || tx.refused != nil {
		if err == nil && slices.ContainsFunc(writes, func(w *write) bool { return w.unmet }) {
			c.failedConditions.Inc()
		}
		return nil, cmp.Or(err, tx.refused)
	}
	for _, w := range writes {
		used.addWrite(c, w, transactionFactor)
	}
	return used.list(object{}), nil
}

func (c *call) parseActions(actions []transactAction) (writes []*write, _ error) {
	size := 0
	for _, action := range actions {
		w, err := c.parseAction(action)
		if err != nil {
			return nil, err
		}
		if !w.t.Transactional() {
			return nil, w.t.notTransactional("transactions")
		}
		writes, size = append(writes, w), size+attribute.ItemSize(w.given)
	}
	if size > maxTransactBytes {
		return nil, errTransactionSize
	}
	seen := distinct{}
	for i, w := range writes {
		if err := w.locate(); err != nil {
			reasons := noReasons(len(writes))
			reasons[i] = reason{Code: "ValidationError", Message: err.Error()}
			return nil, canceled(reasons)
		}
		if !seen.add(w.t.rowID(&w.at)) {
			return nil, errSameItem
		}
	}
	return writes, nil
}

var errTransactionSize = invalid("Transaction payload size cannot exceed %d MB", maxTransactBytes>>20)

func (c *call) parseAction(a transactAction) (*write, error) {
	given := map[verb]*writeRequest{}
	for v, r := range map[verb]*writeRequest{put: a.Put, update: a.Update, remove: a.Delete, check: a.ConditionCheck} {
		if r != nil {
			given[v] = r
		}
	}
	for v, r := range given {
		switch {
		case len(given) > 1:
		case v == update && r.UpdateExpression == nil:
			return nil, missing("UpdateExpression")
		default:
			return c.parseWrite(v, r)
		}
	}
	return nil, invalid("Each of TransactItems must have exactly one of ConditionCheck, Put, Update and Delete")
}

// writeTransaction is one TransactWriteItems.
type writeTransaction struct {
	*Service
	writes  []*write
	token   *token // nil: it has none
	now     int64
	refused error // the outcome of the last decide
}

func (tx *writeTransaction) reads() (reads []txn.Read) {
	for _, w := range tx.writes {
		reads = append(reads, txn.Read{Table: w.t.Table, Spec: w.t.specOf(tx.now, &w.at)})
	}
	if tx.token != nil {
		reads = append(reads, tx.token.read(tx.now))
	}
	return reads
}

func (tx *writeTransaction) decide(pages [][]byte, stamp int64) ([]coordinator.Write, error) {
	if tx.refused = nil; tx.token != nil {
		switch earlier, err := tx.token.earlierRequest(pages[len(tx.writes)], tx.now); {
		case earlier != nil && !bytes.Equal(earlier, tx.token.request):
			tx.refused = failf(tokenMismatch, "The ClientRequestToken was used for another request within the last 10 minutes")
			return nil, nil
		case earlier != nil || err != nil:
			return nil, err
		}
	}
	reasons, fails, size := noReasons(len(tx.writes)), false, 0
	for i, w := range tx.writes {
		switch err := w.decide(pages[i], tx.now); {
		case err != nil:
			return nil, err
		case w.unmet:
			reasons[i], fails = reason{"ConditionalCheckFailed", conditionMessage, attribute.Item{Value: w.shownOnFailure()}}, true
		case w.refused != nil:
			reasons[i], fails = reason{Code: "ValidationError", Message: w.refused.Error()}, true
		case w.verb != check:
			size += attribute.ItemSize(w.after)
		}
	}
	switch {
	case fails:
		tx.refused = canceled(reasons)
	case size > maxTransactBytes:
		tx.refused = errTransactionSize
	case tx.token != nil:
		return append(tx.mutations(tx.writes, stamp), tx.token.mutation(stamp, tx.now)), nil
	default:
		return tx.mutations(tx.writes, stamp), nil
	}
	return nil, nil
}

// tokensTable has a row for each ClientRequestToken of a transaction that has committed within tokenSeconds. Both its
// columns are keyed hashes, so a role that reads them learns nothing about other roles' requests.
const tokensTable = "client_request_tokens"

// token is the row of a ClientRequestToken.
type token struct {
	table        *schema.Table
	key, request []byte
}

func (c *call) newToken(text string) (*token, error) {
	if err := checkLength("ClientRequestToken", len(text), 1, maxTokenBytes); err != nil {
		return nil, err
	}
	table, err := c.tokensTable()
	if err != nil {
		return nil, err
	}
	var request struct{ TransactItems any }
	if err := json.Unmarshal(c.body, &request); err != nil {
		return nil, err
	}
	canonical, err := json.Marshal(request) // an SDK may write the members of a map in any order
	hash := func(what []byte) []byte {
		h := hmac.New(sha256.New, []byte(text))
		h.Write(what)
		return h.Sum(nil)
	}
	return &token{table, hash([]byte("role " + c.session.Identity)), hash(canonical)}, err
}

// tokensTable returns that table, which the node creates for the first transaction.
func (c *call) tokensTable() (*schema.Table, error) {
	t, exists := c.exec.Catalog().Table(Keyspace, tokensTable)
	if !exists {
		id, request := []cql.ColumnDef{build.Define("id", types.BlobType)}, []cql.ColumnDef{build.Define("request", types.BlobType)}
		create := build.CreateTable(fullName(tokensTable), id, nil, request, transactional,
			build.Option("gc_grace_seconds", 3600), build.Option("comment", "Makes TransactWriteItems idempotent"))
		create.IfNotExists = true
		if err := c.Engine.ChangeSchema(c.ctx, &query.Session{Internal: true}, create); err != nil {
			return nil, err
		}
		t, exists = c.exec.Catalog().Table(Keyspace, tokensTable)
	}
	notBlob := func(c *schema.Column) bool { return c.Type.Kind != types.Blob }
	if !exists || len(t.Columns) != 2 || len(t.Regulars) != 1 || slices.ContainsFunc(t.Columns, notBlob) || !t.Transactional() {
		return nil, failf(internalError, "The table %s was altered: drop it, and the next transaction creates it again", fullName(tokensTable))
	}
	return t, nil
}

func (t *token) read(now int64) txn.Read {
	return txn.Read{Table: t.table, Spec: storeapi.ReadSpec{
		Storage: t.table.Storage, Token: vnodes.PartitionToken(t.key), Key: t.key, Slices: []storeapi.Slice{{Start: []byte{}, End: []byte{0}}}, Now: now,
	}}
}

// earlierRequest returns the hash of the request that has committed with the token, or nil.
func (t *token) earlierRequest(page []byte, now int64) ([]byte, error) {
	cells, err := row.FirstRow(page)
	if cell, ok := cells.Find(t.table.Regulars[0].ID); ok && cell.LiveAt(now) {
		return cell.Value, err
	}
	return nil, err
}

func (t *token) mutation(stamp, now int64) coordinator.Write {
	var b row.Builder
	b.Add(row.Cell{Column: t.table.Regulars[0].ID, Timestamp: stamp, Expiry: now + tokenSeconds, TTL: tokenSeconds, Value: t.request})
	return coordinator.Write{Table: t.table, Mutation: row.Mutation{
		Storage: t.table.Storage, Token: vnodes.PartitionToken(t.key), Key: t.key, Rows: []row.Entry{{Clustering: []byte{}, Fragment: b.Append(nil)}},
	}}
}

type transactGetRequest struct {
	TransactItems          []struct{ Get *getRequest }
	ReturnConsumedCapacity *string
}

func (c *call) transactGetItems(r *transactGetRequest) (any, error) {
	used, err := newCapacity(r.ReturnConsumedCapacity)
	if err = cmp.Or(err, checkLength("TransactItems", len(r.TransactItems), 1, maxTransactItems)); err != nil {
		return nil, err
	}
	gets, seen, now := make([]get, len(r.TransactItems)), distinct{}, c.exec.Cluster().Seconds()
	var reads []txn.Read
	for i, action := range r.TransactItems {
		if action.Get == nil {
			return nil, missing("Get")
		}
		g := &gets[i]
		switch *g, err = c.parseGet(action.Get); {
		case err != nil:
			return nil, err
		case !g.t.Transactional():
			return nil, g.t.notTransactional("transactions")
		case !seen.add(g.t.rowID(&g.at)):
			return nil, errSameItem
		}
		reads = append(reads, txn.Read{Table: g.t.Table, Spec: g.t.specOf(now, &g.at)})
	}
	err = c.transact(len(gets), exec.TxnOfRows(reads, true, func(pages [][]byte, _ int64) (_ []coordinator.Write, err error) {
		for i := 0; i < len(gets) && err == nil; i++ {
			gets[i].item, err = gets[i].t.find(pages[i], &gets[i].at, now)
		}
		return nil, err
	}))
	if err != nil {
		return nil, err
	}
	responses := make([]json.RawMessage, len(gets))
	for i, g := range gets {
		if _, err := c.chargeItem(g.item); err != nil {
			return nil, err
		}
		responses[i] = object{}.item("Item", g.projection.Project(g.item)).close()
		used.addRead(g.t.own, attribute.ItemSize(g.item), transactionFactor)
	}
	return used.list(object{}.value("Responses", responses)), nil
}
