package message

import (
	"time"

	"github.com/nodedb/nodedb/vnodes/base/limits"
)

// Limits of one transaction.
const (
	// MaxParticipants is the number of partitions that it may read or write.
	MaxParticipants = 256
	// MaxLargeParticipants is that number if the votes name a primary participant instead of all (Vote.Of).
	MaxLargeParticipants = 16384
	// MaxTransactionBytes bounds what it writes, and separately what it reads.
	MaxTransactionBytes = limits.Mutation
)

// The weight of a round says how much longer it may take than an ordinary one, which has weight 0. Its timeout grows
// with it, and so does the time for which others leave it alone. They would otherwise preempt every attempt.
const (
	bytesPerWeight        = 2 << 20
	participantsPerWeight = 32
	// largeParticipantsPerWeight replaces it above MaxParticipants.
	largeParticipantsPerWeight = 1024

	maxWeight = MaxTransactionBytes/bytesPerWeight + MaxParticipants/participantsPerWeight

	// largeVote is the number of participants above which a transaction is large. Each vote lists all of them, so the
	// work of a round grows with their square.
	largeVote = 48

	// GracePerWeight is added to a turn at a partition, and to the age at which a replica recovers a vote.
	GracePerWeight = 500 * time.Millisecond
)

// Weigh returns the weight of a round that proposes so many bytes in all.
func Weigh(participants, bytes int) int {
	weight := min(bytes, MaxTransactionBytes) / bytesPerWeight
	if participants > MaxParticipants { // their work is linear
		weight += 4 + participants/largeParticipantsPerWeight
	} else if participants > largeVote {
		weight += participants / participantsPerWeight
	}
	return weight
}

// Weight estimates the weight of the vote's transaction from the size of one of its proposals.
func (v *Vote) Weight(proposal int) int {
	if v.Of > 0 {
		return Weigh(v.Of, proposal)
	}
	return Weigh(len(v.Participants), len(v.Participants)*proposal)
}

// Large reports whether the vote's transaction has so many participants that its rounds are slow.
func (v *Vote) Large() bool { return len(v.Participants) > largeVote }
