package migrate

import (
	"context"
	"sync"
	"time"

	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/vnodes/base/throttle"
)

// pace holds back reads of the source: to a rate, and where its answers take longer than they did.
type pace struct {
	mu     sync.Mutex
	rate   float64 // rows a second; 0: any
	bucket throttle.Bucket
	usual  float64 // seconds that a row takes
	pages  int
}

const (
	leastRows = 100 // of a page that says how long a row takes
	learns    = 20  // pages that make the usual; later ones move it slowly
	upwards   = 1000
	downwards = 50
	slower    = 3.0 // times the usual: then reads pause, for as long as the page took
	longest   = time.Second
)

// page is told of a page, and waits.
func (p *pace) page(ctx context.Context, rows int, took time.Duration) {
	_ = clock.Sleep(ctx, p.wait(time.Now(), rows, took)) // the next request notices that ctx has ended
}

func (p *pace) wait(now time.Time, rows int, took time.Duration) (wait time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	wait = p.bucket.Charge(now, rows, p.rate)
	if rows < leastRows {
		return wait
	}
	p.pages++
	each, by := took.Seconds()/float64(rows), upwards
	switch {
	case p.pages <= learns:
		by = p.pages
	case each < p.usual:
		by = downwards
	case each > slower*p.usual:
		wait = max(wait, min(took, longest))
	}
	p.usual += (each - p.usual) / float64(by)
	return wait
}
