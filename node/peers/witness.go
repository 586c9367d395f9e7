package node

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// An old copy of a data directory has the node's name, and lacks writes and votes that it acknowledged. So a node writes a rising mark when it starts and every minute, and
// then tells the members that follow it by id. A directory that lacks a mark which they were told of is such a copy.
//
//	VerbWitness  | version u8 = 1 | found u64 | first u64 | newest u64 |      (big-endian)
//	answer       | a mark that the directory lacks u64; or nothing |
const (
	witnesses      = 3
	markEvery      = time.Minute
	witnessTimeout = time.Second
)

// ErrOldCopy says that other nodes have known this one with newer data.
var ErrOldCopy = errors.New("the data directory is an old copy")

// marks are times, µs.
type marks struct {
	Version       uint8
	Found         uint64 // in the directory, at the start
	First, Newest uint64 // that this process wrote
}

func (s system) mark(key string) (uint64, error) {
	raw, err := s.engine.GetSystem(key)
	if len(raw) != 8 {
		return 0, err
	}
	return binary.BigEndian.Uint64(raw), nil
}

func (s system) putMark(key string, mark uint64) error {
	return s.engine.PutSystem(storage.Pair{Key: key, Value: binary.BigEndian.AppendUint64(nil, mark)})
}

// checkMarks refuses an old copy before gossip tells anybody to ask it.
func (n *Node) checkMarks(restarted bool) (found uint64, err error) {
	if found, err = (system{n.engine}).mark(keyMark); err != nil || !restarted {
		return found, err
	}
	err = n.tellWitnesses(marks{Found: found, First: math.MaxUint64})
	if err != nil && n.Config.AcceptOutdatedData {
		n.logger.Warn("going on, by accept_outdated_data", "why", err)
		return found, nil
	}
	return found, err
}

// keepMarks goes on marking the directory. A witness that was down at the start may still find it old.
func (n *Node) keepMarks(ctx context.Context, found uint64) {
	m, store := marks{Found: found, Newest: found}, system{n.engine}
	for ok := true; ok; ok = pause(ctx, markEvery) == nil {
		m.Newest = max(m.Newest+1, uint64(n.clock.Time()))
		if m.First == 0 && !n.Config.AcceptOutdatedData {
			m.First = m.Newest
		}
		if store.putMark(keyMark, m.Newest) != nil {
			continue // storage tells of its own failures
		}
		if err := n.tellWitnesses(m); err != nil {
			n.outdated.Store(&err)
			n.fatal(errors.Join(err, store.putMark(keyMark, found))) // or the next start would pass
			return
		}
	}
}

// tellWitnesses gives ErrOldCopy, or nothing: who is silent, or of a release without marks, objects to nothing.
func (n *Node) tellWitnesses(m marks) (objection error) {
	m.Version = 1
	body, _ := binary.Append(nil, binary.BigEndian, m) // of fixed size
	members := n.log.State().Members
	self := slices.IndexFunc(members, func(m metalog.Member) bool { return m.ID == n.cluster.self })
	answers := make(chan error, min(witnesses, len(members)-1))
	for i := range cap(answers) {
		to := &members[(self+1+i)%len(members)].Node
		n.transport.Send(&rpc.Call{To: n.cluster.Peer(to), Verb: rpc.VerbWitness, Body: body, Timeout: witnessTimeout, Done: func(body []byte, err error) {
			if err != nil || len(body) != 8 {
				answers <- nil
				return
			}
			at := time.UnixMicro(int64(binary.BigEndian.Uint64(body))).UTC()
			answers <- n.wayOut(fmt.Errorf("%w, from before %s, when %s heard from this node", ErrOldCopy, at.Format(time.RFC3339), to.Address))
		}})
	}
	for range cap(answers) {
		if err := <-answers; err != nil {
			objection = err
		}
	}
	return objection
}

// wayOut says what to do about an outdated directory.
func (n *Node) wayOut(why error) error {
	return fmt.Errorf("%w: empty it, and start with --replace %s; if it has the only copy of something, start with --accept-outdated-data true", why, n.Config.Listen)
}

func (n *Node) handleWitness(in *rpc.Inbound) {
	var m marks
	if _, err := binary.Decode(in.Body, binary.BigEndian, &m); err != nil || m.Version != 1 {
		in.Reply(nil, &rpc.RemoteError{Code: rpc.CodeInvalid, Message: "no marks of version 1"})
		return
	}
	n.cluster.waits.Go(func() {
		store, key := system{n.engine}, keyMarksOf+in.From.ID.String()
		switch kept, err := store.mark(key); {
		case m.Found < kept && kept < m.First:
			in.Reply(binary.BigEndian.AppendUint64(nil, kept), nil)
		case err == nil && m.Newest != 0:
			in.Reply(nil, store.putMark(key, m.Newest))
		default:
			in.Reply(nil, err)
		}
	})
}
