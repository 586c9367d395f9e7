package backup

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/node/backup/snapshot"
)

const (
	// lease is how long a node keeps a backup's snapshot without a renewal. It frees the disk after the command was
	// killed, or could not reach the node at its end. It exceeds patience, so a short outage costs no snapshot.
	lease = 5 * time.Minute
	// renewEvery allows several attempts in the minute that a restarted node waits for a renewal.
	renewEvery = 15 * time.Second
)

var errSnapshotGone = errors.New("the node no longer has the snapshot, which expires if the command is paused or " +
	"cannot reach the node for five minutes")

// keepSnapshots renews the leases of the backup's snapshots until stop is called. It ignores errors: the copying
// notices a snapshot that is gone.
func (t *taking) keepSnapshots(ctx context.Context, hosts []string) (stop func()) {
	paths := []string{t.path()}
	if t.buckets {
		paths = append(paths, t.path()+recordsSuffix)
	}
	ctx, cancel := context.WithCancel(ctx)
	var all sync.WaitGroup
	for _, host := range hosts {
		n := t.members[host]
		all.Go(func() {
			for clock.Sleep(ctx, renewEvery) == nil {
				call, end := context.WithTimeout(ctx, renewEvery)
				for _, path := range paths {
					_ = n.Call(call, http.MethodPost, path+"/renew", nil, nil)
				}
				end()
			}
		})
	}
	return func() {
		cancel()
		all.Wait()
	}
}

// snapshotIsGone reports whether the part's node answers, and doesn't list the part's snapshot.
func (c *partCopy) snapshotIsGone(ctx context.Context) bool {
	name := c.snapshot
	if len(c.part.Records) > 0 {
		name += recordsSuffix
	}
	has, err := remote.Get[api.Snapshots](ctx, c.members[c.part.HostID], "/v1/snapshots")
	return err == nil && !slices.ContainsFunc(has.Snapshots, func(s snapshot.Snapshot) bool { return s.Name == name })
}
