package topology

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/vmihailenco/msgpack/v5"

	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
)

// This file decides on the rows that damaged replicas withhold (vnodes/storage/integrity/doubts.go). Below the purge horizon, all
// replicas had the same cells. So one replica on which a row is not doubtful settles it: either that replica has
// supplied the cells, or they were deleted. A row that is doubtful everywhere is restored, because it may be the last
// copy. antientropy/purge/model_damage_test.go explores these rules.

// doubtsTimeout bounds a call of VerbDoubts, and the wait for the metadata log.
const doubtsTimeout = 30 * time.Second

// doubtsRequest is the body of VerbDoubts, as a MessagePack map. With Rows, it asks which of them are doubtful on the
// replica. Otherwise it asks for a page of the rows that the replica withholds.
type doubtsRequest struct {
	Storage row.StorageID
	Range   vnodes.Range
	From    string
	Rows    encodedRows
}

// doubtsReply is the answer to a doubtsRequest.
type doubtsReply struct {
	Rows encodedRows
	Next string // the From of the next page, if there is one
}

// encodedRows is mutations, one after the other.
type encodedRows []byte

func encodeRows(ms []row.Mutation) (b encodedRows) {
	for i := range ms {
		b = ms[i].Append(b)
	}
	return b
}

func (b encodedRows) decode() (ms []row.Mutation, err error) {
	for len(b) > 0 {
		var m row.Mutation
		if m, b, err = row.DecodeMutation(b); err != nil {
			return nil, err
		}
		ms = append(ms, m)
	}
	return ms, nil
}

func (rb *Rebuilder) handleDoubts(in *rpc.Inbound) {
	var request doubtsRequest
	if err := msgpack.Unmarshal(in.Body, &request); err != nil {
		in.Reply(nil, &rpc.RemoteError{Code: rpc.CodeInvalid, Message: err.Error()})
		return
	}
	rb.answering.Go(func() {
		if reply, err := rb.answerDoubts(request); err != nil {
			in.Reply(nil, message.AsRemote(err))
		} else {
			in.Reply(msgpack.Marshal(reply))
		}
	})
}

func (rb *Rebuilder) answerDoubts(r doubtsRequest) (reply doubtsReply, _ error) {
	ms, err := r.Rows.decode()
	switch {
	case err != nil:
	case len(ms) == 0:
		ms, reply.Next, err = rb.Store.Integrity.Withheld(r.Storage, r.Range, r.From)
	case !rb.Cluster.View().Absences.Of(rb.Self).Meets(row.Lacks, r.Storage, r.Range):
		ms, err = rb.Store.Integrity.Doubtful(ms)
	}
	reply.Rows = encodeRows(ms)
	return reply, err
}

func (rb *Rebuilder) askDoubts(ctx context.Context, n *vnodes.Node, r doubtsRequest) (doubtsReply, error) {
	if n.ID == rb.Self {
		return rb.answerDoubts(r)
	}
	body, err := msgpack.Marshal(r)
	if err != nil {
		return doubtsReply{}, err
	}
	var reply doubtsReply
	answered := make(chan error, 1)
	done := func(body []byte, err error) {
		if err == nil {
			err = msgpack.Unmarshal(body, &reply)
		}
		answered <- err
	}
	rb.Transport.Send(&rpc.Call{To: rb.Cluster.Peer(n), Verb: rpc.VerbDoubts, Body: body, Timeout: doubtsTimeout, Done: done})
	select {
	case err = <-answered:
	case <-ctx.Done():
		return doubtsReply{}, ctx.Err()
	}
	if err != nil {
		return doubtsReply{}, fmt.Errorf("from %s: %w", n.Address, err)
	}
	return reply, nil
}

// eachWithheld visits the pages of rows that some replicas withhold of a job's range.
func (rb *Rebuilder) eachWithheld(ctx context.Context, j streamJob, replicas []*vnodes.Node, visit func(encodedRows) error) error {
	for _, n := range replicas {
		for from, more := "", true; more; more = from != "" {
			page, err := rb.askDoubts(ctx, n, doubtsRequest{Storage: j.table.Storage, Range: j.span, From: from})
			if err == nil && len(page.Rows) > 0 {
				err = visit(page.Rows)
			}
			if err := errors.Join(err, ctx.Err()); err != nil {
				return err
			}
			from = page.Next
		}
	}
	return nil
}

// damagedReplicas returns this node, and the other replicas that have not supplied a whole range.
func (rb *Rebuilder) damagedReplicas(replicas []*vnodes.Node, whole suppliers) []*vnodes.Node {
	return append(rb.awaitedReplicas(replicas, whole), &vnodes.Node{ID: rb.Self})
}

// restoreUndecidable restores the withheld rows that are doubtful on all replicas.
func (rb *Rebuilder) restoreUndecidable(ctx context.Context, j streamJob, replicas []*vnodes.Node) error {
	return rb.eachWithheld(ctx, j, replicas, func(rows encodedRows) error {
		for _, n := range replicas {
			reply, err := rb.askDoubts(ctx, n, doubtsRequest{Storage: j.table.Storage, Range: j.span, Rows: rows})
			if rows = reply.Rows; err != nil || len(rows) == 0 {
				return err
			}
		}
		ms, err := rows.decode()
		return errors.Join(err, applyHealed(rb.Store, ms))
	})
}

// restoreUnpurged restores the withheld cells that a round of purging has sealed, but not agreed on. Other replicas may
// lack them. REQUIRES: the range was fetched, which has brought every tombstone that is not purged by now.
func (rb *Rebuilder) restoreUnpurged(ctx context.Context, j streamJob, replicas []*vnodes.Node) error {
	caughtUp := false
	return rb.eachWithheld(ctx, j, replicas, func(rows encodedRows) error {
		ms, err := rows.decode()
		horizonOf := func(m row.Mutation) row.Horizon { return rb.Cluster.View().Horizons.At(m.Storage, m.Token) }
		ms = slices.DeleteFunc(ms, func(m row.Mutation) bool {
			h := horizonOf(m)
			return h.Sealed == h.Agreed
		})
		if err == nil && len(ms) > 0 && !caughtUp {
			ctx, cancel := context.WithTimeout(ctx, doubtsTimeout)
			defer cancel()
			err, caughtUp = rb.Log.CatchUp(ctx), true
		}
		if err != nil {
			return err
		}
		for i, m := range ms {
			h := horizonOf(m)
			ms[i] = m.Above(max(h.Agreed, h.Stale(0)))
		}
		return applyHealed(rb.Store, ms)
	})
}
