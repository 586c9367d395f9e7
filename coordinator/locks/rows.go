package locks

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sort"
	"time"

	"github.com/nodedb/nodedb/vnodes"
)

const (
	// promptly is for how long a request relies on the grant of a first replica alone. After that, the replica may have
	// restarted or handed the row over.
	promptly = renewEvery / 2
	// keeperPatience is how long a request waits at a further keeper before it yields. It covers a release that is under
	// way. The heads of two queues for one row may wait for each other so long, which is no deadlock.
	keeperPatience = deadlockAfter / 2
)

// acquireRows queues at one host of each row, and then asks the other keepers of the rows that are not settled. If one
// of those knows another holder, the request starts again. By then the holder may have copied its lock to the host.
func (o *Owner) acquireRows(ctx context.Context, r *Request, wanted []int) (skipped []int, err error) {
	for yields := 0; len(wanted) > 0; yields++ {
		g := o.begin(r)
		names, refused, err := o.claimAtHosts(ctx, g, r, wanted)
		if refused != nil {
			skipped, wanted = append(skipped, refused...), without(wanted, refused)
			names, refused = r.appendNames(nil, wanted), nil
		}
		if err == nil {
			refused, err = o.claimAtKeepers(ctx, g, r, o.unsettledRows(g, r, wanted), yields < maxYields)
		}
		g.tables, g.everywhere = g.oneTable[:0], r.Everywhere
		for _, i := range wanted {
			g.tables = append(g.tables, r.Locks[i].table)
		}
		if err = o.finish(g, names, err); !errors.Is(err, errYield) {
			return skipped, err
		}
		skipped, wanted = append(skipped, refused...), without(wanted, refused)
	}
	return skipped, nil
}

// without removes some places from a list. It sorts the former.
func without(places, some []int) []int {
	slices.Sort(some)
	return slices.DeleteFunc(places, func(i int) bool {
		_, found := slices.BinarySearch(some, i)
		return found
	})
}

func (r *Request) appendNames(names []string, places []int) []string {
	for _, i := range places {
		names = append(names, r.Locks[i].name)
	}
	return names
}

// claimAtHosts asks the hosts of this datacenter, and then those of others. All owners ask the hosts of each step in one
// order, so two requests never deadlock each other. It returns the names of all wanted rows.
func (o *Owner) claimAtHosts(ctx context.Context, g *grant, r *Request, wanted []int) (all []string, skipped []int, err error) {
	all = r.appendNames(g.oneName[:0], wanted)
	rest, refused := make([]hostedRow, 0, fewLocks), map[int]bool{}
	for _, everywhere := range []bool{false, true} {
		rest = rest[:0]
		for at := range wanted {
			if !refused[at] && (!everywhere || r.Everywhere) {
				rest = append(rest, hostedRow{at: at})
			}
		}
		for silent := 0; err == nil && silent < maxSilent; {
			if rest = o.sortByHost(r, wanted, rest, everywhere); len(rest) == 0 {
				break
			}
			names := namesAtFirstHost(all, rest)
			var a claimAnswer
			if a, err = o.claim(ctx, g, rest[0].host, r, names); errors.Is(err, errSilent) {
				if err = nil; !g.queued.Swap(false) { // a waiter outlasts any number of restarts
					silent++
				}
				continue
			}
			for _, i := range a.Refused {
				refused[rest[i].at], skipped = true, append(skipped, wanted[rest[i].at])
			}
			rest = rest[len(names):]
		}
	}
	return all, skipped, err
}

// hostedRow is a row that has yet to be claimed.
type hostedRow struct {
	at   int // among those that are wanted
	host *vnodes.Node
}

// sortByHost finds the present hosts of some rows, and sorts the rows by them. It removes those that have none.
func (o *Owner) sortByHost(r *Request, wanted []int, rows []hostedRow, everywhere bool) []hostedRow {
	for i := range rows {
		rows[i].host = o.s.hostOfRow(&r.Locks[wanted[rows[i].at]], everywhere)
	}
	rows = slices.DeleteFunc(rows, func(row hostedRow) bool { return row.host == nil || everywhere && row.host.DC == o.s.DC })
	slices.SortFunc(rows, func(a, b hostedRow) int {
		return cmp.Or(slices.Compare(a.host.ID[:], b.host.ID[:]), cmp.Compare(a.at, b.at))
	})
	return rows
}

// namesAtFirstHost returns the names of the first rows that have one host.
func namesAtFirstHost(all []string, rows []hostedRow) (names []string) {
	count := sort.Search(len(rows), func(i int) bool { return rows[i].host.ID != rows[0].host.ID })
	if count == len(all) {
		return all
	}
	for _, row := range rows[:count] {
		names = append(names, all[row.at])
	}
	return names
}

// unsettledRows returns the places of the rows for which the grant of one host is not enough.
func (o *Owner) unsettledRows(g *grant, r *Request, wanted []int) (places []int) {
	if len(o.s.Cluster.View().Ring.Nodes()) == 1 {
		return nil
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	settled := func(l *Lock, everywhere bool) bool {
		first, stable := o.s.firstReplica(l, everywhere)
		return stable && (first == nil || slices.ContainsFunc(g.parts, func(p *part) bool {
			if p.host.ID != first.ID || !p.isGranted() || p.unsettled.Load() || time.Since(p.answered) > promptly {
				return false
			}
			_, found := slices.BinarySearch(p.names, l.name)
			return found
		}))
	}
	for _, i := range wanted {
		if l := &r.Locks[i]; !settled(l, false) || r.Everywhere && !settled(l, true) {
			places = append(places, i)
		}
	}
	return places
}

// claimAtKeepers claims rows at all their keepers that answer. With errYield it returns the rows to skip, if any.
func (o *Owner) claimAtKeepers(ctx context.Context, g *grant, r *Request, places []int, mayYield bool) ([]int, error) {
	for again := len(places) > 0; again; again = g.queued.Load() { // the keepers may change during a wait
		g.queued.Store(false)
		o.mu.Lock()
		gaps := o.s.gapsOf(g, len(places), r.Everywhere, func(i int) Lock { return r.Locks[places[i]] })
		moved := slices.ContainsFunc(places, func(i int) bool {
			host := o.s.hostOfRow(&r.Locks[i], false)
			return host != nil && !g.isClaimedAt(host, r.Locks[i].name)
		})
		o.mu.Unlock()
		if moved && mayYield { // the heads of two queues for one row would wait for each other
			return nil, errYield
		}
		for _, gap := range gaps {
			limited, cancel := ctx, func() {}
			if g.brief = mayYield && r.Policy == Wait; g.brief {
				limited, cancel = context.WithTimeoutCause(ctx, keeperPatience+2*o.s.Links.Distance(gap.host), errYield)
			}
			a, err := o.claim(limited, g, gap.host, r, gap.names)
			cancel()
			if err != nil && !errors.Is(err, errSilent) {
				return nil, err
			}
			var skipped []int
			for _, i := range a.Refused {
				skipped = append(skipped, places[gap.rows[i]])
			}
			if skipped != nil {
				return skipped, errYield
			}
		}
	}
	return nil, nil
}
