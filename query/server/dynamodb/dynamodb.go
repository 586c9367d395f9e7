// Package dynamodb serves the APIs of DynamoDB and DynamoDB Streams over the item tables of the keyspace dynamo.
// DESIGN.md has the stored layout and its reasons. Start reading at Service, then at operations and write.decide.
package dynamodb

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/formats/attribute"
	"github.com/nodedb/nodedb/query/server/sigv4"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types/jsontree"
)

// Keyspace holds the tables of the API.
const Keyspace = schema.ItemKeyspace

// Options of New.
type Options struct {
	Engine     *query.Engine
	Signatures *sigv4.Verifier
	// AllowsHost says whether a request's Host header may be answered on a node without logins; nil: any.
	AllowsHost func(host string) bool
	Logger     *slog.Logger
	Metrics    *metrics.Registry
}

// Service answers requests (NewServer), and deletes expired items and streams (Run). It is safe for concurrent use.
type Service struct {
	Options
	exec   *exec.Executor
	tables atomic.Pointer[tableCache]
	built  sync.Map // has the storage ids of the indexes that all nodes were seen to have built

	requests         map[string]*atomic.Int64 // by operation; the map does not change
	expired          metrics.Counter
	failedConditions metrics.Counter
}

// New returns a service and registers its metrics.
func New(o Options) *Service {
	s := &Service{Options: o, exec: o.Engine.Executor(), requests: map[string]*atomic.Int64{}}
	for name := range operations {
		s.requests[name] = new(atomic.Int64)
	}
	o.Metrics.CounterVecFunc("nodedb_dynamodb_requests_total", "Requests to DynamoDB's API, including those that failed.",
		[]string{"action"}, func(emit metrics.Emit) {
			for name, count := range s.requests {
				emit(float64(count.Load()), name)
			}
		})
	s.expired = o.Metrics.Counter("nodedb_dynamodb_expired_items_total", "Items that this node has deleted because their TTL had passed.")
	s.failedConditions = o.Metrics.Counter("nodedb_dynamodb_failed_conditions_total",
		"Writes and transactions of DynamoDB's API that were refused because a condition did not hold.")
	return s
}

// operation is an action of the API.
type operation struct {
	kind metrics.Operation
	// run returns an object, or a value for encoding/json, or nil for an empty body.
	run func(c *call, body []byte) (any, error)
}

var operations = map[string]operation{
	"GetItem":            {metrics.OpRead, (*call).runGetItem},
	"Query":              define(metrics.OpRead, (*call).query),
	"Scan":               define(metrics.OpRead, (*call).scan),
	"BatchGetItem":       define(metrics.OpRead, (*call).batchGetItem),
	"TransactGetItems":   define(metrics.OpRead, (*call).transactGetItems),
	"PutItem":            define(metrics.OpLWT, (*call).putItem),
	"UpdateItem":         define(metrics.OpLWT, (*call).updateItem),
	"DeleteItem":         define(metrics.OpLWT, (*call).deleteItem),
	"TransactWriteItems": define(metrics.OpLWT, (*call).transactWriteItems),
	"BatchWriteItem":     define(metrics.OpBatch, (*call).batchWriteItem),
	"CreateTable":        define(metrics.OpSchema, (*call).createTable),
	"UpdateTable":        define(metrics.OpSchema, (*call).updateTable),
	"DeleteTable":        define(metrics.OpSchema, (*call).deleteTable),
	"UpdateTimeToLive":   define(metrics.OpSchema, (*call).updateTimeToLive),
	"TagResource":        define(metrics.OpSchema, (*call).tagResource),
	"UntagResource":      define(metrics.OpSchema, (*call).untagResource),
	"DescribeTable":      define(metrics.OpOther, (*call).describeTable),
	"ListTables":         define(metrics.OpOther, (*call).listTables),
	"DescribeTimeToLive": define(metrics.OpOther, (*call).describeTimeToLive),
	"ListTagsOfResource": define(metrics.OpOther, (*call).listTagsOfResource),
	"DescribeEndpoints":  define(metrics.OpOther, (*call).describeEndpoints),
	"ListStreams":        define(metrics.OpOther, (*call).listStreams),
	"DescribeStream":     define(metrics.OpOther, (*call).describeStream),
	"GetShardIterator":   define(metrics.OpOther, (*call).getShardIterator),
	"GetRecords":         define(metrics.OpOther, (*call).getRecords),

	"DescribeContinuousBackups": define(metrics.OpOther, (*call).describeContinuousBackups),
}

func define[Request any](kind metrics.Operation, run func(*call, *Request) (any, error)) operation {
	return operation{kind, func(c *call, body []byte) (any, error) {
		var request *Request
		err := json.Unmarshal(body, &request)
		if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
			return nil, failf(attribute.Serialization, "The request has a JSON %s where it requires another type: %.200s", wrong.Value, wrong.Field)
		}
		if wrong, ok := errors.AsType[*json.SyntaxError](err); ok {
			return nil, failf(attribute.Serialization, "The request is not valid JSON: %v, at %d", wrong, max(wrong.Offset-1, 0))
		}
		if err == nil && request == nil {
			err = failf(attribute.Serialization, "The request must be a JSON object")
		}
		if err != nil {
			return nil, err
		}
		return run(c, request)
	}}
}

// call is one request.
type call struct {
	*Service
	ctx     context.Context
	session *query.Session
	host    string
	body    []byte
	plan    plan.Plan // for the audit log; its Needs are those of the last allow

	watches bool // the next allow has operators see the request, under that table
	watched query.Watched
}

// allow checks that the role may do something with a table. Whoever sees a table with masks must see it unmasked: a
// mask on the column item hides whole items, and conditions would reveal what it hides.
func (c *call) allow(t *table, may schema.Permissions) error {
	if c.plan.Needs = append(c.plan.Needs[:0], plan.Need{May: may, On: t.resource}); may == schema.MaySelect && t.Masked() {
		c.plan.Needs = append(c.plan.Needs, plan.Need{May: schema.MayUnmask, On: t.resource})
	}
	if !slices.Contains(c.plan.Tables, t.Table) {
		c.plan.Tables = append(c.plan.Tables, t.Table)
	}
	if c.watches {
		c.watches = false
		asNamed := &schema.Table{Keyspace: t.Keyspace, Name: t.name}
		c.ctx, c.watched = c.Engine.Watch(c.ctx, c.session, "DynamoDB "+c.plan.Kind, asNamed)
	}
	return c.Engine.CheckPlan(c.session, &c.plan)
}

// mayRead reports whether the role may read a table. It records nothing.
func (c *call) mayRead(t *table) bool {
	asked := call{Service: c.Service, session: c.session}
	return asked.allow(t, schema.MaySelect) == nil
}

// object is a JSON object that is being written. It lacks its closing brace.
type object []byte

// member begins a member.
func (o object) member(name string) object {
	if len(o) == 0 {
		o = append(o, '{')
	} else {
		o = append(o, ',')
	}
	return append(jsontree.AppendQuoted(o, name), ':')
}

// item adds a member, unless the item is missing.
func (o object) item(name string, item attribute.Value) object {
	if item == "" {
		return o
	}
	return attribute.AppendItem(o.member(name), item)
}

func (o object) items(name string, items []attribute.Value) object {
	size := 0
	for _, item := range items {
		size += attribute.TextBytes(item)
	}
	o = append(slices.Grow(o.member(name), size), '[')
	for i, item := range items {
		if i > 0 {
			o = append(o, ',')
		}
		o = attribute.AppendItem(o, item)
	}
	return append(o, ']')
}

func (o object) number(name string, n int) object {
	return strconv.AppendInt(o.member(name), int64(n), 10)
}

func (o object) value(name string, v any) object {
	text, _ := json.Marshal(v) // plain values
	return append(o.member(name), text...)
}

func (o object) close() []byte {
	if len(o) == 0 {
		return []byte("{}")
	}
	return append(o, '}')
}

// fields is a JSON object for encoding/json.
type fields = map[string]any
