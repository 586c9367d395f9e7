package migrate

import (
	"math"
	"testing"
	"time"

	"github.com/nodedb/nodedb/vnodes/types"
)

// Every token lies in one part.
func TestBounds(t *testing.T) {
	last := int64(math.MinInt64) // no key's token
	for i := range int32(parts) {
		after, to := bounds(i)
		if after != last || to <= after {
			t.Errorf("part %d has the tokens after %d up to %d, and the one before it ended with %d", i, after, to, last)
		}
		last = to
	}
	if last != math.MaxInt64 {
		t.Errorf("the last part ends with %d", last)
	}
}

// Reads keep to a rate, and pause while the source answers slowly.
func TestPace(t *testing.T) {
	now := time.Unix(0, 0)
	p := pace{rate: 1000}
	var waited time.Duration
	for range 10 {
		wait := p.wait(now, 500, time.Millisecond)
		now, waited = now.Add(wait), waited+wait
	}
	if waited != 5*time.Second {
		t.Errorf("5000 rows took %s at 1000 a second", waited)
	}
	p = pace{}
	for range 2 * learns {
		if wait := p.wait(now, 500, 10*time.Millisecond); wait != 0 {
			t.Fatalf("a source as quick as ever is waited for, %s", wait)
		}
	}
	if wait := p.wait(now, 500, 100*time.Millisecond); wait != 100*time.Millisecond {
		t.Errorf("a source that has become slow is waited for %s", wait)
	}
}

func TestMillisecondsDoNotFitATimestampOfADatabase(t *testing.T) {
	if alike(types.TimestampType, types.MicrosType) || !alike(types.TimestampType, types.BigintType) {
		t.Error("an SSTable's timestamps must fit a bigint, unless that counts microseconds")
	}
}
