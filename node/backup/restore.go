package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/maphash"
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
	// pagesUnderWay: more only stand in the way of requests.
	pagesUnderWay = 2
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
		page  [2]uint64
	}
	written := map[digest]bool{}
	writers, ctx := errgroup.WithContext(ctx)
	seeds, bodies := [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}, make(chan []byte, pagesUnderWay)
	for range pagesUnderWay {
		bodies <- nil
	}
	r.each = func(t *schema.Table, page []byte) error {
		d := digest{t, [2]uint64{maphash.Bytes(seeds[0], page), maphash.Bytes(seeds[1], page)}}
		if written[d] {
			return nil
		}
		if len(written) < maxRemembered {
			written[d] = true
		}
		body := append(r.targets[t].appendLayout((<-bodies)[:0]), page...)
		writers.Go(func() error {
			err := r.targets[t].write(ctx, r.node, body)
			if err != nil {
				body = nil // its request may still read it
			}
			bodies <- body
			return err
		})
		return r.meter.pass(ctx, len(page))
	}
	err := r.reading.run(ctx)
	return cmp.Or(writers.Wait(), err)
}

// target is a table of the backup under the name that it gets.
type target struct{ schema.Table }

func (t *target) appendLayout(dst []byte) []byte {
	head, _ := json.Marshal(snapshot.LayoutOf(&t.Table)) // texts and numbers
	return append(append(dst, head...), '\n')
}

// write sends the layout and a page; without one it sees whether the table fits.
func (t *target) write(ctx context.Context, n remote.Node, body []byte) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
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
