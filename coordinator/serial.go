package coordinator

import (
	"context"

	"github.com/nodedb/nodedb/coordinator/consistency"
)

// SerialReader runs the Paxos rounds that a SERIAL read requires when its replicas have an open proposal, or differ.
// Package txn implements it. Both methods block.
type SerialReader interface {
	// BeforeRead ends the rounds that have begun on the read's partition.
	BeforeRead(ctx context.Context, r *ReadRequest) error
	// InRound calls read between a round's promises and its accepts, and again if the round is lost.
	InRound(ctx context.Context, r *ReadRequest, read func()) error
}

// readAfterRounds ends the partition's rounds. Any quorum that agrees can then answer the read.
func (op *readOp) readAfterRounds(done func([]byte, error)) {
	ctx, cancel := context.WithDeadline(context.WithoutCancel(op.ctx), op.until)
	defer cancel()
	if op.c.Serial.BeforeRead(ctx, op.r) != nil {
		done(nil, &Timeout{Level: op.r.Level, BlockFor: 1})
		return
	}
	r := *op.r
	r.settled = true
	op.c.startRead(op.ctx, &r, op.until, op.attempt+1, done)
}

// readInRound reads from a quorum, with its repairs, inside a round. Earlier rounds have then ended, and no later
// round comes between the responses of two replicas.
func (op *readOp) readInRound(done func([]byte, error)) {
	ctx, cancel := context.WithDeadline(context.WithoutCancel(op.ctx), op.until)
	defer cancel()
	r := *op.r
	r.settled, r.inRound = true, true
	var page []byte
	var err error
	read := func() {
		answered := make(chan struct{})
		op.c.startRead(op.ctx, &r, op.until, op.attempt+1, func(got []byte, why error) {
			page, err = got, why
			close(answered)
		})
		<-answered
	}
	if op.c.Serial.InRound(ctx, op.r, read) != nil {
		page, err = nil, &Timeout{Level: r.Level, BlockFor: 1}
	}
	done(page, err)
}

// serialLevel returns the level at which a read of a transactional table runs. Its rounds are all at SERIAL, which a
// quorum of one datacenter may miss.
func (r *ReadRequest) serialLevel() consistency.Level {
	if r.Spec.Key != nil && (r.Table.Options.SerialReads() || r.Level == consistency.LocalSerial && r.Table.Transactional()) {
		return consistency.Serial
	}
	return r.Level
}
