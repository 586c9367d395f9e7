package metalog

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/nodedb/nodedb/gossip/address"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
)

// OtherCluster is what Visit finds.
type OtherCluster struct {
	// State is the newest that its nodes have.
	State *State
	// Quorate says that several of its nodes answer, among them a majority of its voters. So they are no stray nodes.
	Quorate bool
	// Invites says that one of its nodes has the visitor's address among its Options.Invitations.
	Invites bool
	// Missing is the member that it expects at the visitor's address, or zero.
	Missing vnodes.HostID
	// Uptime is the longest of its nodes. It is 0 if they run a release before protocol version 18.
	Uptime time.Duration
}

// Visit looks at the cluster of the node at an address, and changes nothing. Unlike Observe, it expects to meet nodes of
// several clusters. own is the visitor's address, and t is a transport that belongs to no cluster.
func Visit(ctx context.Context, t rpc.Transport, at, own string) (other OtherCluster, err error) {
	answers, body := map[string]*hello{}, encode(&hello{Peer: "0.0.0.0:0"})
	greetOnce(ctx, t, body, []string{at}, answers)
	newest := answers[at]
	if !newest.clustered() {
		return other, fmt.Errorf("no member of a cluster answers at %s", at)
	}
	var members []string
	for _, r := range newest.Records {
		members = append(members, r.Endpoints.Peer)
	}
	greetOnce(ctx, t, body, members, answers)
	book, up := address.NewBook(vnodes.HostID{}, address.Endpoints{Peer: own}), map[vnodes.HostID]bool{}
	for from, h := range answers {
		if h.Cluster != newest.Cluster {
			continue
		}
		book.Merge(h.Records)
		up[h.Host], other.Uptime = true, max(other.Uptime, h.Uptime)
		other.Invites = other.Invites || slices.Contains(h.Invitations, own)
		if h.Generation > newest.Generation || h.Generation == newest.Generation && h.Epoch > newest.Epoch {
			newest, at = h, from
		}
	}
	var p page
	err = call(ctx, t, rpc.Peer{ID: newest.Host, Addr: at}, rpc.VerbMetaPull, joinTimeout, encode(&pull{Whole: true}), &p)
	if err != nil {
		return other, fmt.Errorf("the state of %s: %w", at, err)
	}
	st, err := DecodeState(p.Snapshot)
	if err != nil {
		return other, err
	}
	for _, n := range st.others() {
		if !up[n.ID] && book.Of(n).Peer == own {
			other.Missing = n.ID
		}
	}
	voting := slices.DeleteFunc(slices.Clone(st.Voters), func(id vnodes.HostID) bool { return !up[id] })
	other.State, other.Quorate = st, len(up) > 1 && len(voting) > len(st.Voters)/2
	return other, nil
}

// Holds reports whether a condition holds for this node's state, and for each state that may follow from an entry for
// which the node has voted.
func (l *Log) Holds(condition func(*State) bool) (holds bool, err error) {
	err = l.own(func() error {
		p, err := l.whole()
		holds = err == nil && holdsThroughout(condition, l.state.Load(), p.Undecided)
		return err
	})
	return holds, err
}

// StopIf is Holds, and stops the log if the condition holds. The node then has no part in any entry that ends the
// condition, so the majority that decides such an entry can do without this node.
func (l *Log) StopIf(condition func(*State) bool) (stopped bool, err error) {
	err = l.own(func() error {
		p, err := l.whole()
		if stopped = err == nil && holdsThroughout(condition, l.state.Load(), p.Undecided); stopped {
			l.shut(ErrClosed)
		}
		return err
	})
	return stopped, err
}

// holdsThroughout reports whether a condition holds for a state, and after each of some entries. It is false if an entry
// can't be applied here, or those before it are unknown.
func holdsThroughout(condition func(*State) bool, st *State, entries []undecided) bool {
	for _, u := range entries {
		e, err := DecodeEntry(u.Accepted.Value)
		if !condition(st) || err != nil || u.Epoch != st.Epoch+1 {
			return false
		}
		if st, _, _ = Apply(st, e); st == nil { // an invalid entry only changes the epoch
			return false
		}
	}
	return condition(st)
}
