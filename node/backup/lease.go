package backup

import (
	"context"
	"net/http"
	"sync"
	"time"
)

const (
	// lease is how long a node keeps a backup's snapshot without a renewal. It frees the disk after the command was
	// killed, or could not reach the node at its end. It exceeds patience, so a short outage costs no snapshot.
	lease = 5 * time.Minute
	// renewEvery allows several attempts in the minute that a restarted node waits for a renewal.
	renewEvery = 15 * time.Second
)

// keepSnapshots renews the leases of the backup's snapshots until stop is called. It ignores errors: older releases have
// no leases, and the copying reports a snapshot that is gone.
func (t *taking) keepSnapshots(ctx context.Context, hosts []string) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var all sync.WaitGroup
	for _, host := range hosts {
		n, paths := t.members[host], []string{t.path(), t.path() + recordsSuffix}
		all.Go(func() {
			for tick := time.Tick(renewEvery); ; {
				select {
				case <-ctx.Done():
					return
				case <-tick:
				}
				for _, path := range paths {
					call, end := context.WithTimeout(ctx, renewEvery)
					_ = n.Call(call, http.MethodPost, path+"/renew", nil, nil)
					end()
				}
			}
		})
	}
	return func() {
		cancel()
		all.Wait()
	}
}
