package metalog

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/nodedb/nodedb/vnodes"
)

// This file lets the set of seed nodes follow a join list whose names resolve late, or differently over time.
//
// A seed node without an address is in the set as a placeholder that never votes, so the majority is always that of the
// full number of seed nodes. A node accepts a value for one set only (founderVote). Two sets can therefore both be
// decided only by two disjoint majorities, which takes more nodes than the list stands for.

// resolveEvery is how often the join list is resolved again while this node has no cluster.
const resolveEvery = time.Second

// follow resolves the join list again. If that changes the set, it returns the founder that goes on in f's place.
func (f *founder) follow(ctx context.Context) (*founder, error) {
	if f.log.o.Seeds == nil || time.Since(f.resolved) < resolveEvery {
		return f, nil
	}
	lookup, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	seeds := f.log.o.Seeds(lookup)
	f.resolved, f.unresolved = time.Now(), seeds.Problem
	next := *f
	// In the log's goroutine, so that no vote for the former set is cast between the look at the votes and the change.
	err := f.log.own(func() error {
		if err := next.settle(f.wanted(seeds)); err != nil {
			return err
		}
		if !slices.Equal(next.set, f.set) {
			next.ready = time.Time{}
		}
		f.log.founder.Store(&next)
		return nil
	})
	return &next, err
}

// wanted returns the seed nodes to bootstrap with. A node that is bound to a set can't leave it, so the others in that
// set stay with it, even if the list has resolved differently since.
func (f *founder) wanted(seeds Seeds) []string {
	for _, address := range f.set {
		v := f.views[address]
		if v == nil || v.hello == nil || time.Since(v.heard) > helloFresh {
			continue
		}
		if v.hello.Bound && slices.Contains(v.hello.Set, f.self) {
			return v.hello.Set
		}
	}
	// The name may be this node's own, given to all nodes. It then never leads here to the others, so take the set of
	// one of them. It has to be of the same size, or the majority would be another.
	if v := f.caller; seeds.OnlySelf && v != nil && time.Since(v.heard) <= helloFresh && len(v.hello.Set) == 1+len(seeds.Missing) {
		return v.hello.Set
	}
	return slices.Concat(seeds.Addresses, seeds.Missing)
}

// noteCaller remembers the sender of a hello if it waits for this node and for seed nodes without an address. It stays
// with one such node for as long as that keeps calling.
func (f *founder) noteCaller(h *hello) {
	if h.Name != f.log.o.Name || !slices.Contains(h.Set, f.self) || !slices.ContainsFunc(h.Set, isPlaceholder) {
		return
	}
	if v := f.caller; v == nil || v.hello.Host == h.Host || time.Since(v.heard) > helloFresh {
		f.caller = &view{hello: h, heard: time.Now()}
	}
}

// settle decides on the set: the list and oneself, unless an earlier vote binds to another.
func (f *founder) settle(list []string) error {
	f.set, f.listed = append([]string{f.self}, list...), nil
	slices.Sort(f.set)
	f.set = slices.Compact(f.set)
	if len(f.set) > maxSet {
		return fmt.Errorf("metadata log: the --join list has %d addresses, at most %d are allowed", len(f.set), maxSet)
	}
	votes, err := f.log.founderVotes()
	if err != nil {
		return err
	}
	for _, v := range votes {
		f.bound = f.bound || v.acceptor.Accepted != nil
		if v.acceptor.Accepted != nil && !slices.Equal(v.set, f.set) {
			f.listed, f.set = f.set, v.set
			break
		}
	}
	views := map[string]*view{}
	for _, address := range f.set {
		if address == f.self || isPlaceholder(address) {
			continue
		}
		if views[address] = f.views[address]; views[address] == nil {
			views[address] = &view{}
		}
	}
	f.views = views
	return nil
}

// isPlaceholder reports whether an element of a set is one of Seeds.Missing.
func isPlaceholder(address string) bool { return vnodes.ParseAddress(address).Port() == 0 }

// firstName returns the address under which the log first lists a seed node: without the port, unless the set has
// another node on the same IP.
func (f *founder) firstName(address string) string {
	ip := vnodes.ParseAddress(address).Addr()
	sharesIP := func(other string) bool { return other != address && vnodes.ParseAddress(other).Addr() == ip }
	if slices.ContainsFunc(f.set, sharesIP) {
		return address
	}
	return ip.String()
}
