package healing

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/storage/integrity"
)

// Before a node gives up its store, the other replicas must show that they can supply it.

const (
	// surveySlack allows for the delays of a survey's messages, so that one verification answers all of them.
	surveySlack = 5 * time.Second
	// isDown is the fault of a member that does not answer.
	isDown = "is down"
)

// safetySurvey asks the cluster, again and again, whether a member may be replaced.
type safetySurvey struct {
	transport rpc.Transport
	self      vnodes.HostID
	running   bool      // the member itself asks
	allUp     time.Time // since when; a verification must have begun after that
}

// ask returns why the member may not be replaced now.
func (s *safetySurvey) ask(ctx context.Context, addresses []string) error {
	if err := s.observe(ctx, addresses, 0); err != nil { // no node reads its files while another is down
		s.allUp = time.Time{}
		return err
	}
	if s.allUp.IsZero() {
		s.allUp = time.Now()
	}
	return s.observe(ctx, addresses, time.Since(s.allUp)+surveySlack)
}

func (s *safetySurvey) observe(ctx context.Context, addresses []string, verify time.Duration) error {
	st, damage, err := metalog.Observe(ctx, s.transport, addresses, verify)
	if err != nil {
		return fmt.Errorf("%w for the other nodes: %w", errNotYet, err)
	}
	if _, up := damage[s.self]; up && !s.running {
		return errors.New("another process is running as this node")
	}
	return mayReplace(st, s.self, func(id vnodes.HostID) string {
		if fault, up := damage[id]; up {
			return fault
		}
		return isDown
	})
}

// verification is the scrub that another node's survey asks for. It is not paced, because that node waits.
type verification struct {
	wake   chan struct{}             // capacity 1
	wanted atomic.Pointer[time.Time] // a verification must have begun after this time
	passed atomic.Pointer[time.Time] // when the last one began that found everything readable
}

func (v *verification) passedSince(t time.Time) bool {
	begun := v.passed.Load()
	return begun != nil && !begun.Before(t)
}

func (h *Healer) verify(ctx context.Context, run *background.Run) error {
	if since := h.verification.wanted.Swap(nil); since == nil || h.verification.passedSince(*since) {
		run.Skip()
		return nil
	}
	begun := time.Now()
	found, err := h.Store.Integrity.Scrub(ctx, func(so *integrity.Scrubbed, _ int) error {
		background.Progress(ctx, int64(so.Done), int64(so.Files), "files")
		return nil
	})
	if err == nil && !slices.ContainsFunc(found.Damage, isUnreadable) {
		h.verification.passed.Store(&begun)
	}
	return err
}

// isUnreadable is false of damage that costs no data, such as that of a Bloom filter.
func isUnreadable(d integrity.Damage) bool { return d.System || len(d.Spans) > 0 }

// Damage answers another node's survey. It says why this node may not be able to supply all that it has acknowledged, or
// returns "". It does not block.
func (h *Healer) Damage(maxAge time.Duration) string {
	switch since := time.Now().Add(-maxAge); {
	case h.unhealed.Load().unreadable:
		return "has damaged files too"
	case len(h.Store.Integrity.Loss().Spans) > 0:
		return "has damaged rows that are not rebuilt yet"
	case !h.verification.passedSince(since):
		h.verification.wanted.Store(&since)
		background.Signal(h.verification.wake)
		return "is verifying its files"
	}
	return ""
}
