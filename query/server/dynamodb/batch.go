package dynamodb

import (
	"cmp"
	"maps"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/nodedb/nodedb/query/formats/attribute"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Limits of a batch. The first three are DynamoDB's.
const (
	maxBatchWrites = 25
	maxBatchGets   = 100
	maxBatchBytes  = 16 << 20 // of the items that one BatchGetItem returns

	// maxBatchText is the text of items after which BatchGetItem returns no more of them.
	maxBatchText = 2 * maxBatchBytes
)

var (
	// maxParallel bounds the reads or rounds that one request has under way.
	maxParallel = sizes.Vary("dynamodb.maxParallel", 25, 2)
	// maxStreamedWrites bounds the items of one round on a table with a stream, whose mutation also holds the old items.
	maxStreamedWrites = sizes.Vary("dynamodb.maxStreamedWrites", 4, 1)
)

// inParallel runs jobs 0 to n-1, and returns the error of each.
func inParallel(n int, job func(i int) error) []error {
	errs := make([]error, n)
	var jobs errgroup.Group
	jobs.SetLimit(maxParallel)
	for i := range n {
		jobs.Go(func() error {
			defer budget.Recover(&errs[i], "answering a DynamoDB request")
			errs[i] = job(i)
			return nil
		})
	}
	_ = jobs.Wait() // the errors are in errs
	return errs
}

// batchError returns the error of a whole batch: one that a retry would not cure, or any if no part succeeded. Otherwise
// the parts that failed are returned as unprocessed.
func batchError(errs []error) error {
	for _, err := range errs {
		if err != nil && failureOf(err).name == attribute.Validation {
			return err
		}
	}
	if slices.Contains(errs, nil) {
		return nil
	}
	return errs[0]
}

// distinct refuses a request that names an item twice.
type distinct map[rowID]bool

func (d distinct) add(id rowID) bool {
	if d[id] {
		return false
	}
	d[id] = true
	return true
}

var errDuplicates = invalid("Provided list of item keys contains duplicates")

type batchWrite struct {
	PutRequest    *struct{ Item attribute.Item } `json:",omitempty"`
	DeleteRequest *struct{ Key attribute.Item }  `json:",omitempty"`
}

type batchWriteRequest struct {
	RequestItems           map[string][]batchWrite
	ReturnConsumedCapacity *string
}

// round is the writes of a batch to one partition.
type round struct {
	tableName string // as the request has it
	given     []batchWrite
	writes    []*write
}

func (c *call) batchWriteItem(r *batchWriteRequest) (any, error) {
	used, err := newCapacity(r.ReturnConsumedCapacity)
	if err != nil {
		return nil, err
	}
	rounds, err := c.parseRounds(r)
	if err != nil {
		return nil, err
	}
	errs := inParallel(len(rounds), func(i int) error { return c.writePartition(c.ctx, rounds[i].writes...) })
	if err := batchError(errs); err != nil {
		return nil, err
	}
	unprocessed := map[string][]batchWrite{}
	for i, round := range rounds {
		if errs[i] != nil {
			unprocessed[round.tableName] = append(unprocessed[round.tableName], round.given...)
			continue
		}
		for _, w := range round.writes {
			used.addWrite(c, w, 1)
		}
	}
	return used.list(object{}.value("UnprocessedItems", unprocessed)), nil
}

func (c *call) parseRounds(r *batchWriteRequest) (rounds []*round, _ error) {
	count := 0
	for _, writes := range r.RequestItems {
		if count += len(writes); len(writes) == 0 {
			return nil, checkLength("RequestItems", 0, 1, maxBatchWrites)
		}
	}
	if err := checkLength("RequestItems", count, 1, maxBatchWrites); err != nil {
		return nil, err
	}
	seen, open := distinct{}, map[rowID]*round{}
	for _, name := range slices.Sorted(maps.Keys(r.RequestItems)) {
		for _, given := range r.RequestItems[name] {
			w, err := c.parseBatchWrite(name, given)
			if err != nil {
				return nil, err
			}
			if !seen.add(w.t.rowID(&w.at)) {
				return nil, errDuplicates
			}
			partition := rowID{storage: w.t.Storage, key: string(w.at.Key)}
			last := open[partition]
			if last == nil || w.t.Log != nil && len(last.writes) == maxStreamedWrites {
				last = &round{tableName: name}
				open[partition], rounds = last, append(rounds, last)
			}
			last.given, last.writes = append(last.given, given), append(last.writes, w)
		}
	}
	return rounds, nil
}

func (c *call) parseBatchWrite(tableName string, given batchWrite) (w *write, err error) {
	switch {
	case (given.PutRequest == nil) == (given.DeleteRequest == nil):
		return nil, invalidParameter("each write request must have either a PutRequest or a DeleteRequest")
	case given.PutRequest != nil:
		w, err = c.parseWrite(put, &writeRequest{TableName: tableName, Item: given.PutRequest.Item})
	default:
		w, err = c.parseWrite(remove, &writeRequest{TableName: tableName, Key: given.DeleteRequest.Key})
	}
	if err != nil {
		return nil, err
	}
	return w, w.locate()
}

type batchKeys struct {
	readOptions
	Keys []attribute.Item
}

type batchGetRequest struct {
	RequestItems           map[string]batchKeys
	ReturnConsumedCapacity *string
}

// batchGet is a get of a batch.
type batchGet struct {
	get
	tableName string // as the request has it
	key       attribute.Item
	options   readOptions
}

var errResponseFull = failf(throttled, "The response has reached its limit of %d bytes", maxBatchBytes)

func (c *call) batchGetItem(r *batchGetRequest) (any, error) {
	used, err := newCapacity(r.ReturnConsumedCapacity)
	if err != nil {
		return nil, err
	}
	gets, err := c.parseBatchGets(r)
	if err != nil {
		return nil, err
	}
	errs := c.readBatch(gets)
	if err := batchError(errs); err != nil {
		return nil, err
	}
	found, unprocessed := map[string][]attribute.Value{}, map[string]batchKeys{}
	for i, g := range gets {
		if errs[i] != nil {
			unprocessed[g.tableName] = batchKeys{g.options, append(unprocessed[g.tableName].Keys, g.key)}
			continue
		}
		if g.item != "" {
			found[g.tableName] = append(found[g.tableName], g.projection.Project(g.item))
		}
		used.addRead(g.t.own, attribute.ItemSize(g.item), readFactor(g.options.ConsistentRead))
	}
	var responses object
	for _, name := range slices.Sorted(maps.Keys(r.RequestItems)) {
		responses = responses.items(name, found[name])
	}
	o := append(object{}.member("Responses"), responses.close()...)
	return used.list(o.value("UnprocessedKeys", unprocessed)), nil
}

// readBatch reads items until the response is full, and returns the error of each.
func (c *call) readBatch(gets []batchGet) (errs []error) {
	size, text := 0, 0
	isFull := func() bool { return size > maxBatchBytes || text > maxBatchText }
	for part := range slices.Chunk(gets, maxParallel) {
		failed := inParallel(len(part), func(i int) error {
			if isFull() {
				return errResponseFull
			}
			err := c.read(c.ctx, &part[i].get, part[i].options.ConsistentRead)
			return cmp.Or(err, c.charge(len(part[i].item)))
		})
		for i, g := range part {
			if size += attribute.ItemSize(g.item); isFull() {
				failed[i] = errResponseFull
			} else if failed[i] == nil {
				var more int
				more, failed[i] = c.chargeItem(g.item)
				text += more
			}
		}
		errs = append(errs, failed...)
	}
	return errs
}

func (c *call) parseBatchGets(r *batchGetRequest) (gets []batchGet, _ error) {
	count := 0
	for _, given := range r.RequestItems {
		if count += len(given.Keys); len(given.Keys) == 0 {
			return nil, checkLength("Keys", 0, 1, maxBatchGets)
		}
	}
	if err := checkLength("RequestItems", count, 1, maxBatchGets); err != nil {
		return nil, err
	}
	seen := distinct{}
	for _, name := range slices.Sorted(maps.Keys(r.RequestItems)) {
		given := r.RequestItems[name]
		t, err := c.open(name, schema.MaySelect)
		if err != nil {
			return nil, err
		}
		projection, err := given.onlyProjection()
		if err != nil {
			return nil, err
		}
		for _, key := range given.Keys {
			at, err := t.rowOfKey(key.Value)
			if err != nil {
				return nil, err
			}
			if !seen.add(t.rowID(&at)) {
				return nil, errDuplicates
			}
			gets = append(gets, batchGet{get{t: t, at: at, projection: projection}, name, key, given.readOptions})
		}
	}
	return gets, nil
}
