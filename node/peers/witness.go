package peers

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"time"

	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/node/config"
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

// Keys in the system key space: the mark of this directory, and, followed by a host id, the mark of another node's.
const (
	keyMark    = "node/mark"
	keyMarksOf = "node/marks/"
)

// ErrOldCopy reports that other nodes have seen this node with newer data.
var ErrOldCopy = errors.New("the data directory is an old copy")

// Witness detects that this node runs on an old copy of its data directory, and keeps the marks of other nodes.
type Witness struct {
	Config *config.Config
	Store  *storage.Engine
	Clock  *clock.HLC
	Log    *metalog.Log
	Peers  *Client
	Logger *slog.Logger
	// Go runs a function on a goroutine that the node waits for before it closes the store.
	Go func(func())
}

// marks are times, µs.
type marks struct {
	Version       uint8
	Found         uint64 // in the directory, at the start
	First, Newest uint64 // that this process wrote
}

func (w *Witness) mark(key string) (uint64, error) {
	raw, err := w.Store.GetSystem(key)
	if len(raw) != 8 {
		return 0, err
	}
	return binary.BigEndian.Uint64(raw), nil
}

func (w *Witness) putMark(key string, mark uint64) error {
	return w.Store.PutSystem(storage.Pair{Key: key, Value: binary.BigEndian.AppendUint64(nil, mark)})
}

// Check refuses an old copy of the data directory. It runs before gossip announces this node.
func (w *Witness) Check(restarted bool) (found uint64, err error) {
	if found, err = w.mark(keyMark); err != nil || !restarted {
		return found, err
	}
	err = w.tellWitnesses(marks{Found: found, First: math.MaxUint64})
	if err != nil && w.Config.AcceptOutdatedData {
		w.Logger.Warn("continuing with outdated data, because accept_outdated_data is set", "why", err)
		return found, nil
	}
	return found, err
}

// Run keeps marking the data directory. A witness that was down at startup may still find that the directory is an old
// copy; then Run calls outdated and returns.
func (w *Witness) Run(ctx context.Context, found uint64, outdated func(error)) {
	m := marks{Found: found, Newest: found}
	for ok := true; ok; ok = clock.Sleep(ctx, markEvery) == nil {
		m.Newest = max(m.Newest+1, uint64(w.Clock.Time()))
		if m.First == 0 && !w.Config.AcceptOutdatedData {
			m.First = m.Newest
		}
		if w.putMark(keyMark, m.Newest) != nil {
			continue // storage tells of its own failures
		}
		if err := w.tellWitnesses(m); err != nil {
			outdated(errors.Join(err, w.putMark(keyMark, found))) // or the next start would pass
			return
		}
	}
}

// tellWitnesses gives ErrOldCopy, or nothing: who is silent, or of a release without marks, objects to nothing.
func (w *Witness) tellWitnesses(m marks) (objection error) {
	m.Version = 1
	body, _ := binary.Append(nil, binary.BigEndian, m) // of fixed size
	members := w.Log.State().Members
	self := slices.IndexFunc(members, func(m metalog.Member) bool { return m.ID == w.Peers.Self })
	answers := make(chan error, min(witnesses, len(members)-1))
	for i := range cap(answers) {
		to := &members[(self+1+i)%len(members)].Node
		w.Peers.Transport.Send(&rpc.Call{To: w.Peers.Cluster.Peer(to), Verb: rpc.VerbWitness, Body: body, Timeout: witnessTimeout, Done: func(body []byte, err error) {
			if err != nil || len(body) != 8 {
				answers <- nil
				return
			}
			at := time.UnixMicro(int64(binary.BigEndian.Uint64(body))).UTC()
			answers <- OutdatedAdvice(fmt.Errorf("%w, from before %s, when %s was in contact with this node",
				ErrOldCopy, at.Format(time.RFC3339), to.Address), members[self].Address)
		}})
	}
	for range cap(answers) {
		if err := <-answers; err != nil {
			objection = err
		}
	}
	return objection
}

// Handle answers VerbWitness.
func (w *Witness) Handle(in *rpc.Inbound) {
	var m marks
	if _, err := binary.Decode(in.Body, binary.BigEndian, &m); err != nil || m.Version != 1 {
		in.Reply(nil, &rpc.RemoteError{Code: rpc.CodeInvalid, Message: "invalid witness request: expected version 1"})
		return
	}
	w.Go(func() {
		key := keyMarksOf + in.From.ID.String()
		switch kept, err := w.mark(key); {
		case m.Found < kept && kept < m.First:
			in.Reply(binary.BigEndian.AppendUint64(nil, kept), nil)
		case err == nil && m.Newest != 0:
			in.Reply(nil, w.putMark(key, m.Newest))
		default:
			in.Reply(nil, err)
		}
	})
}

// OutdatedAdvice adds to an error what to do about an outdated data directory.
func OutdatedAdvice(why error, address string) error {
	return fmt.Errorf("%w: empty the data directory and start with --replace %s; if it has the only copy of some "+
		"data, start with --accept-outdated-data true", why, address)
}
