package node

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/vnodes/schema"
)

const (
	// commitPatience is how long a schema change waits for a transaction that is committing its own. It outlasts the
	// time that the other nodes take to finish a transaction whose node has died.
	commitPatience = 45 * time.Second
	commitPoll     = 50 * time.Millisecond
)

// ChangeSchema is changeSchema, which it repeats when a transaction that was in its way has ended. The steps of a draft
// don't wait, because two transactions could wait for each other.
func (c *cluster) ChangeSchema(ctx context.Context, ch *schema.Change) (schema.Target, string, error) {
	for deadline := time.Now().Add(commitPatience); ; {
		tried := c.Catalog()
		target, warning, err := c.changeSchema(ctx, ch)
		if !errors.Is(err, schema.ErrCommitting) || ch.Op == schema.ChangeDraft || time.Now().After(deadline) {
			return target, warning, err
		}
		for c.Catalog() == tried {
			if time.Now().After(deadline) || clock.Sleep(ctx, commitPoll) != nil {
				return target, warning, err
			}
		}
	}
}

// hasTimestamp reports whether a schema change, or one in a transaction's list of them, has a timestamp of this node.
func hasTimestamp(ch *schema.Change) bool {
	if ch.More.Drop != nil || ch.More.Log != nil && ch.More.Log.Time != 0 || ch.Recovery().Time != 0 {
		return true
	}
	if ch.Op != schema.ChangeDraft || ch.More.Draft.Step == schema.AddUndo {
		return false
	}
	changes, err := schema.DecodeChanges(ch.More.Draft.Changes)
	return err == nil && slices.ContainsFunc(changes, hasTimestamp) // Apply reports the error
}

// doomedBy returns the tables whose rows a schema change deletes.
func doomedBy(c *schema.Catalog, ch *schema.Change) (doomed []*schema.Table) {
	switch ch.Op {
	case schema.DropKeyspace, schema.DropTable, schema.TruncateTable, schema.ChangeDraft:
	default:
		return nil
	}
	next, _, err := c.Apply(ch, c.Epoch+1)
	if err != nil {
		return nil
	}
	for _, t := range c.ReplacedIn(next) {
		if _, stays := next.TableByStorage(t.Storage); !stays {
			doomed = append(doomed, t)
		}
	}
	return doomed
}

// effectOf returns the operation that a change is to clients. A transaction that commits may drop tables.
func effectOf(ch *schema.Change, doomed []*schema.Table) schema.Op {
	if ch.Op == schema.ChangeDraft && len(doomed) > 0 {
		return schema.DropTable
	}
	return ch.Op
}
