package txn

import (
	"cmp"
	"slices"

	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/view"
)

// If each vote lists all participants, the bytes of a transaction grow with their square. A large transaction therefore
// has a primary participant. Its vote is proposed only once all others are chosen, so it alone decides, and the other votes
// need to name only the primary. Recovery is unchanged: it goes by the participants that its vote lists.

// MaxListBytes bounds the lists of participants in all votes of a transaction without a primary.
const MaxListBytes = 2 << 20

// ParticipantBytes is what a list has for a participant, beside its key.
const ParticipantBytes = 16

func (r *Request) maxParticipants() int {
	if r.Large {
		return message.MaxLargeParticipants
	}
	return message.MaxParticipants
}

// choosePrimary gives a vote a primary if its lists would be too large: the participant with the shortest key.
func choosePrimary(v *message.Vote) {
	all, list := v.Participants, 0
	for _, p := range all {
		list += ParticipantBytes + len(p.Key)
	}
	if len(all) <= message.MaxParticipants && len(all)*list <= MaxListBytes {
		return
	}
	v.Of = len(all)
	slices.SortStableFunc(all, func(a, b message.Participant) int { return cmp.Compare(len(b.Key), len(a.Key)) })
}

// voteOf returns the vote of a transaction's participant number i.
func voteOf(v *message.Vote, i int) *message.Vote {
	if v == nil || v.Of == 0 || i == v.Of-1 {
		return v
	}
	return &message.Vote{ID: v.ID, Epoch: v.Epoch, Of: v.Of, Participants: []message.Participant{v.Participants[i], v.Primary()}}
}

// primaryLast runs a step on all voters. The primary follows once the step has succeeded on the others.
func (t *transactor) primaryLast(v *message.Vote, step func(*participant)) error {
	if v.Of == 0 {
		return t.each(t.voters(), step)
	}
	primary := t.find(v.Primary().Storage, v.Primary().Key)
	if err := t.each(slices.DeleteFunc(t.voters(), func(p *participant) bool { return p == primary }), step); err != nil {
		return err
	}
	return t.each([]*participant{primary}, step)
}

// lacksPrimary reports whether the table of a vote's primary is gone. Nothing then shows that all votes were chosen. The
// votes of a committed transaction were finished before the table went (drain.go).
func lacksPrimary(v *message.Vote, now *view.View) bool {
	return v.Of > 0 && !now.Has(v.Primary().Storage)
}

// waves is how many sets of message.MaxParticipants run a step at a time.
const waves = 2

// inWaves is runCalls for more participants than replicas should get at once.
func inWaves(parts []*proposer) error {
	slots := make(chan struct{}, waves)
	return eachAtOnce(slices.Collect(slices.Chunk(parts, message.MaxParticipants)), func(some []*proposer) error {
		slots <- struct{}{}
		defer func() { <-slots }()
		return runCalls(some...)
	})
}
