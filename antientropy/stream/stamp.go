package stream

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"

	"github.com/nodedb/nodedb/antientropy/merkle"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
)

// Stamp stands for what an owner holds of a range: between two equal ones its store has changed nothing there.
type Stamp struct {
	Life    uint64 // names the process
	Version uint64 // storage.Engine.Version
}

// Stamper gives this node's stamp of a range.
type Stamper func(row.StorageID, vnodes.Range) (Stamp, error)

// Stamps are those of all in a session: the peers', and under the zero id this node's.
type Stamps map[vnodes.HostID]Stamp

// RunUnlessSame is Run, but reads nothing where all stamps are those that an earlier call gave: all owners were equal behind these, and none has changed since.
// It gives the stamps from before its own reading; nil: it saw a difference or a failure.
func (s *Session) RunUnlessSame(ctx context.Context, peers []Peer, own Stamper, earlier Stamps) (out *Outcome, now Stamps, err error) {
	asked := &Outcome{Failed: map[vnodes.HostID]error{}}
	now, answered, err := s.stamps(ctx, peers, own, asked)
	if err != nil {
		return asked, nil, err
	}
	asked.Stamp = now[vnodes.HostID{}]
	if asked.Unread = len(now) == len(peers)+1 && maps.Equal(now, earlier); asked.Unread {
		return asked, now, nil
	}
	out, err = s.Run(ctx, answered)
	out.Sent, out.Received, out.Stamp = out.Sent+asked.Sent, out.Received+asked.Received, asked.Stamp
	maps.Copy(out.Failed, asked.Failed)
	if err != nil || !out.Agreed() || out.Differed > 0 || len(now) <= len(peers) {
		now = nil
	}
	return out, now, err
}

// stamps asks all. A peer that fails is named in out, and is not among those that answered.
func (s *Session) stamps(ctx context.Context, peers []Peer, own Stamper, out *Outcome) (all Stamps, answered []Peer, err error) {
	stamp, err := own(s.Table, s.Range)
	if err != nil {
		return nil, nil, &ownError{err}
	}
	all = Stamps{{}: stamp}
	remotes, stamps, errs := make([]remote, len(peers)), make([]Stamp, len(peers)), make([]error, len(peers))
	var asked sync.WaitGroup
	for i, peer := range peers {
		remotes[i] = remote{s: s, peer: peer.Addr}
		asked.Go(func() { stamps[i], errs[i] = remotes[i].stamp(ctx) })
	}
	asked.Wait()
	for i, peer := range peers {
		r, stamp, err := &remotes[i], stamps[i], errs[i]
		out.Sent, out.Received = out.Sent+r.sent, out.Received+r.received
		if err != nil {
			if err := s.blame(ctx, out, peer, err); err != nil {
				return nil, nil, err
			}
			continue
		}
		all[peer.ID] = stamp
		answered = append(answered, peer)
	}
	return all, answered, nil
}

func (r *remote) stamp(ctx context.Context) (Stamp, error) {
	p, err := r.call(ctx, rpc.VerbTree, &Request{Op: OpStamp, Intervals: merkle.AppendIntervals(nil, []merkle.Interval{merkle.OfRange(r.s.Range.Tokens(), 1)})})
	if err != nil {
		return Stamp{}, err
	}
	lists, err := merkle.DecodeLists(p.Lists)
	if err != nil || len(lists) != 1 || len(lists[0]) != 2 {
		return Stamp{}, fmt.Errorf("the response is not a change stamp: %x", p.Lists)
	}
	return Stamp{Life: lists[0][0], Version: lists[0][1]}, nil
}

// stamp answers OpStamp.
func (s *Server) stamp(r *Request, ivs []merkle.Interval) ([]byte, error) {
	if s.Stamp == nil || len(ivs) != 1 || !ivs[0].Tokens() {
		return nil, invalid(errors.New("no change stamp is kept for the requested interval"))
	}
	stamp, err := s.Stamp(r.Storage, vnodes.Range{Start: ivs[0].Lower.Token, End: ivs[0].Upper.Token})
	if err != nil {
		return nil, asRemote(err)
	}
	return encode(&Reply{Version: messageVersion, Skip: -1, Lists: merkle.AppendLists(nil, [][]uint64{{stamp.Life, stamp.Version}})})
}
