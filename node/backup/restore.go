package backup

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/nodedb/nodedb/node"
	"github.com/nodedb/nodedb/node/remote"
	"github.com/nodedb/nodedb/node/snapshot"
	"github.com/nodedb/nodedb/vnodes/schema"
)

const (
	// writeTries is how often a page is sent to a cluster that is busy, twice as late each time.
	writeTries = 7
	firstRetry = 250 * time.Millisecond
	// maxRemembered bounds the digests of pages that were written: those of a terabyte.
	maxRemembered = 4 << 20
)

// restoring is a restore under way. The rows of all replicas are written with the timestamps that they have, so the cluster merges them as a read would, and writing
// them again does no harm.
type restoring struct {
	reading
	node    remote.Node
	as      string // KEYSPACE or KEYSPACE.TABLE; "": as they were called
	merge   bool
	roles   bool
	cluster string // that the backup is expected to be of; "": this one

	ring    node.Status
	targets map[*schema.Table]*target
	notes   []string
}

func (r *restoring) run(ctx context.Context) (err error) {
	if r.ring, err = remote.Get[node.Status](ctx, r.node, "/v1/ring"); err != nil {
		return err
	}
	if r.state.Name != cmp.Or(r.cluster, r.ring.Cluster) {
		return fmt.Errorf("the backup is of cluster %q, and this is %q: if that is meant, say --from-cluster %[1]q", r.state.Name, r.ring.Cluster)
	}
	if i := slices.IndexFunc(r.ring.Nodes, func(n node.RingNode) bool { return n.State == "down" || n.State == "removing" }); i >= 0 {
		return fmt.Errorf("a restore writes to all replicas, and %s is %s", r.ring.Nodes[i].Address, r.ring.Nodes[i].State)
	}
	before, after, err := r.plan(ctx)
	if err != nil {
		return err
	}
	if err = r.execute(ctx, before); err == nil {
		err = r.writeAll(ctx)
	}
	if err == nil && r.roles {
		err = r.restoreRoles(ctx)
	}
	if err == nil {
		err = r.execute(ctx, after)
	}
	if err != nil {
		return fmt.Errorf("%w\nThe tables are incomplete. Once the cause is gone, the same command with --id %s completes them", err, r.ID)
	}
	r.restoreViews(ctx)
	return nil
}

func (r *restoring) execute(ctx context.Context, statements []string) error {
	for _, cql := range statements {
		if err := r.node.Execute(ctx, cql); err != nil {
			return fmt.Errorf("%.60q: %w", cql, err)
		}
	}
	return nil
}

// writeAll sends each page once: replicas that agree have the same.
func (r *restoring) writeAll(ctx context.Context) error {
	type digest struct {
		table *schema.Table
		page  [sha256.Size]byte
	}
	written := map[digest]bool{}
	writers, ctx := errgroup.WithContext(ctx)
	writers.SetLimit(workers)
	r.each = func(t *schema.Table, page []byte) error {
		d := digest{t, sha256.Sum256(page)}
		if written[d] {
			return nil
		}
		if len(written) < maxRemembered {
			written[d] = true
		}
		writers.Go(func() error { return r.targets[t].write(ctx, r.node, page) })
		return r.meter.pass(ctx, len(page))
	}
	err := r.reading.run(ctx)
	return cmp.Or(writers.Wait(), err)
}

// target is a table of the backup under the name that it gets.
type target struct{ schema.Table }

// write sends a page; without one it sees whether the table fits.
func (t *target) write(ctx context.Context, n remote.Node, page []byte) error {
	head, err := json.Marshal(snapshot.LayoutOf(&t.Table))
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	body := slices.Concat(head, []byte("\n"), page)
	for try := 0; ; try++ {
		err := n.Call(ctx, http.MethodPost, "/v1/restore/"+url.PathEscape(t.Keyspace)+"/"+url.PathEscape(t.Name), body, nil)
		if refusal, ok := errors.AsType[*remote.Refusal](err); !ok || refusal.Status != http.StatusServiceUnavailable || try == writeTries-1 {
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(firstRetry << try):
		}
	}
}
