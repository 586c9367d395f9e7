package metalog

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/nodedb/nodedb/vnodes"
)

// This file lets the set of seed nodes follow a join list whose names resolve late, or differently over time.
//
// A seed node without an address is in the set as a placeholder that never votes, so the majority is always that of the
// full number of seed nodes. A node accepts a value for one set only (founderVote). Two sets can therefore both be
// decided only by two disjoint majorities, which takes more nodes than the list stands for.
//
// One name may resolve to a different part of the nodes on each of them, or to one seed node. Nodes with such a list
// therefore pool their addresses, so that all nodes which are linked by any chain of answers come to the same set.

const (
	// resolveEvery is how often the join list is resolved again while this node has no cluster.
	resolveEvery = time.Second
	// forgetAfter is how long an address stays in the set after the last join list has resolved to it.
	forgetAfter = time.Minute
	// hopAge is added to an age that another node reports. It covers the report's own age, so that two nodes can't keep
	// a dead address young between them.
	hopAge = resolveEvery + callTimeout
	// differPatience is how long a node waits with all nodes of its list, before it adds the lists of others.
	differPatience = time.Minute
)

// Placeholder returns the text that stands for the n-th seed node while that has no address.
func Placeholder(n int) string { return fmt.Sprintf("seed node %d", n) }

// follow resolves the join list again. If that changes the set, it returns the founder that goes on in f's place.
func (f *founder) follow(ctx context.Context) (*founder, error) {
	if f.log.o.Seeds == nil || time.Since(f.resolved) < resolveEvery {
		return f, nil
	}
	lookup, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	seeds := f.log.o.Seeds(lookup)
	f.noteSeeds(seeds)
	next := *f
	// In the log's goroutine, so that no vote for the former set is cast between the look at the votes and the change.
	err := f.log.own(func() error {
		if err := next.settle(f.wanted(seeds)); err != nil {
			return err
		}
		if !slices.Equal(next.set, f.set) {
			next.ready, next.changed = time.Time{}, time.Now()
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
	if seeds.Expected == 0 {
		return slices.Concat(seeds.Addresses, seeds.Missing, f.othersSeeds(seeds))
	}
	list := slices.Collect(maps.Keys(f.sighted))
	for len(list) < seeds.Expected {
		list = append(list, Placeholder(len(list)+1))
	}
	return list
}

// noteSet takes the set of another node that waits for this one.
func (f *founder) noteSet(h *hello) {
	if h.Name != f.log.o.Name || !slices.Contains(h.Set, f.self) || len(f.offered)+len(h.Set) > maxSet/2 {
		return
	}
	for _, address := range h.Set {
		if !isPlaceholder(address) {
			f.offered[address] = time.Now()
		}
	}
}

// othersSeeds returns the addresses of noteSet, once it is clear that this node's list alone leads to no bootstrap: all
// of its nodes have been up for a while.
func (f *founder) othersSeeds(seeds Seeds) []string {
	maps.DeleteFunc(f.offered, func(_ string, at time.Time) bool { return time.Since(at) > helloFresh })
	if len(seeds.Missing) > 0 || time.Since(f.incomplete) < differPatience {
		return nil
	}
	return slices.Collect(maps.Keys(f.offered))
}

// noteSeeds takes the join list as it has just resolved.
func (f *founder) noteSeeds(seeds Seeds) {
	f.resolved, f.unresolved = time.Now(), seeds.Problem
	for _, address := range seeds.Addresses {
		if v := f.views[address]; address != f.self && (v == nil || v.hello == nil || time.Since(v.heard) > helloFresh) {
			f.incomplete = f.resolved
		}
	}
	if seeds.Expected == 0 {
		return
	}
	maps.DeleteFunc(f.sighted, func(_ string, at time.Time) bool { return time.Since(at) >= forgetAfter })
	f.sighted[f.self] = f.resolved
	for _, address := range seeds.Addresses {
		f.sighted[address] = f.resolved
	}
}

// discovers reports whether this node takes addresses from other nodes, as well as from its join list.
func (f *founder) discovers() bool { return len(f.sighted) > 0 }

// discover takes the addresses in another node's hello. They enter the set when the join list is resolved next.
func (f *founder) discover(h *hello) {
	if !f.discovers() || h.Name != f.log.o.Name || len(h.Ages) != len(h.Set) {
		return
	}
	now := time.Now()
	for i, address := range h.Set {
		age := time.Duration(h.Ages[i])*time.Second + hopAge
		last, known := f.sighted[address]
		if at := now.Add(-age); age < forgetAfter && at.After(last) && (known || len(f.sighted) < maxSet) {
			f.sighted[address] = at
		}
	}
}

// agesOfSet returns hello.Ages.
func (f *founder) agesOfSet() []byte {
	if !f.discovers() {
		return nil
	}
	ages := make([]byte, len(f.set))
	for i, address := range f.set {
		ages[i] = byte(min(time.Since(f.sighted[address]), forgetAfter) / time.Second)
	}
	return ages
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
	f.views, f.ages = views, f.agesOfSet()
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
