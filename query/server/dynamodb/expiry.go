package dynamodb

import (
	"cmp"
	"context"
	"fmt"
	"hash/crc32"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/formats/attribute"
	"github.com/nodedb/nodedb/query/server/dynamodb/expression"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

const (
	// sweepPause is the time between two looks for expired items.
	sweepPause = 2 * time.Second
	// expiryCost is the estimated CPU time of deleting an item.
	expiryCost = 100 * time.Microsecond
	// oldestExpiry is how far in the past a TTL may be, in seconds. DynamoDB takes an older one for a mistake.
	oldestExpiry = 5 * 365 * 24 * 3600
	// warnEvery is the least time between two warnings about sweeps that fail.
	warnEvery = time.Minute
)

// sweepItems is the number of items that are deleted from one table before the next has its turn.
var sweepItems = sizes.Vary("dynamodb.sweepItems", 1000, 2)

// Run deletes expired items and old streams until ctx ends. Every node runs it, whether or not its port is open. One live
// node sweeps each table; two that disagree on which only repeat work, because the deletions are conditional.
func (s *Service) Run(ctx context.Context) {
	c := &call{Service: s, session: &query.Session{Internal: true}}
	var warned time.Time
	step := func(ctx context.Context, run *background.Run) (failed error) {
		c.ctx = ctx
		for _, t := range s.ownTables() {
			more, err := c.sweep(t)
			if more && err == nil {
				run.After(time.Millisecond)
			}
			if err == nil || ctx.Err() != nil || s.stored(t.Name) != t {
				continue
			}
			if failed = fmt.Errorf("%s: %w", t.Name, err); time.Since(warned) > warnEvery {
				warned = time.Now()
				s.Logger.Warn("cannot delete expired items or streams; retrying", "keyspace", Keyspace, "table", t.Name, "why", err)
			}
		}
		c.plan.Tables = nil
		return failed
	}
	background.Loop(ctx, background.Job{Name: "dynamodb_expiry", Pause: sweepPause, Step: step})
}

// ownTables returns the tables that this node sweeps.
func (s *Service) ownTables() (own []*table) {
	var self vnodes.HostID
	var live []vnodes.HostID
	for _, t := range s.allTables() {
		if t.settings.TTL == "" && len(t.settings.Streams) == 0 || t.Options.Restoring() { // a restore may yet renew an item
			continue
		}
		if live == nil {
			topology := s.exec.Cluster().Topology()
			self, live = topology.Self, []vnodes.HostID{}
			for _, n := range topology.Nodes {
				if n.Up && n.State == vnodes.StateNormal && len(n.Tokens) > 0 && topology.Ring.Awaited(n.Node) {
					live = append(live, n.ID)
				}
			}
		}
		if len(live) > 0 && live[int(crc32.ChecksumIEEE(t.ID[:])>>1)%len(live)] == self {
			own = append(own, t)
		}
	}
	return own
}

// sweep reports whether more of the table's items have expired than it has deleted.
func (c *call) sweep(t *table) (more bool, err error) {
	defer budget.Recover(&err, "deleting expired items")
	index := t.indexes[schema.ExpiryIndex]
	if err := c.dropOldStreams(t); err != nil || index == nil {
		return false, err
	}
	if !t.Transactional() {
		return false, t.notTransactional("TimeToLive")
	}
	now := c.exec.Cluster().Seconds()
	bounds := []attribute.Value{attribute.Int(now - oldestExpiry), attribute.Int(now)}
	rows, err := index.sliceOf(expression.KeyCondition{Op: "BETWEEN", Sort: bounds})
	if err != nil {
		return false, err
	}
	stillExpired := &expression.Condition{Op: "BETWEEN", Operands: []expression.Operand{
		{Path: expression.Path{{Name: t.settings.TTL}}}, {Value: bounds[0]}, {Value: bounds[1]},
	}}
	key := []byte(schema.ExpiryPartition)
	p := pager{source: index, level: consistency.Quorum, limit: sweepItems}
	p.spec = storeapi.ReadSpec{Key: key, Token: vnodes.PartitionToken(key), Slices: []storeapi.Slice{rows}}
	var writes []*write
	var work sched.Estimate
	err = p.read(c.ctx, c.Service, func(at *row.Position, _ attribute.Value) {
		work.Add(c.ctx, expiryCost)
		writes = append(writes, &write{t: t, verb: expire, at: *at, condition: stillExpired})
	})
	errs := inParallel(len(writes), func(i int) error {
		err := c.writePartition(c.ctx, writes[i])
		if err == nil && !writes[i].unmet {
			c.expired.Inc()
		}
		return err
	})
	return p.lastKey != "", cmp.Or(err, cmp.Or(errs...))
}
