package metalog

import (
	"sync"
	"time"

	"github.com/nodedb/nodedb/vnodes"
)

// This file keeps what greetings tell operators about a member, also while it is down. No decision depends on it.

// emptyFresh is how long the answer of an empty node counts. It spans several rounds of greetings.
const emptyFresh = 4 * maxGreetPause

// memberRelease is an element of storedBook.Releases.
type memberRelease struct {
	Host    [16]byte
	Release string
}

// greetings is safe for concurrent use. The zero value is ready.
type greetings struct {
	mu       sync.Mutex
	releases map[vnodes.HostID]string
	empty    map[vnodes.HostID]time.Time // when a node without a cluster last answered at a member's address
}

func (g *greetings) setRelease(id vnodes.HostID, release string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.releases == nil {
		g.releases = map[vnodes.HostID]string{}
	}
	g.releases[id] = release
}

// release returns the sender's release, or "". The previous release doesn't send it, but has a version of its own.
func (h *hello) release() string {
	if h.Release == "" && h.Version == 19 {
		return "0.9.0"
	}
	return h.Release
}

// Release returns the release that a member ran when it last exchanged a greeting with this node, or "" if it never has.
func (a *Addresses) Release(id vnodes.HostID) string {
	if id == a.o.Self {
		return a.o.Release
	}
	a.heard.mu.Lock()
	defer a.heard.mu.Unlock()
	return a.heard.releases[id]
}

// memberReleases returns the known releases of the other members, by host id.
func (a *Addresses) memberReleases() (list []memberRelease) {
	for _, n := range a.state().others(a.o.Self) {
		if release := a.Release(n.ID); release != "" {
			list = append(list, memberRelease{n.ID, release})
		}
	}
	return list
}

// noteEmpty takes an answer that is not from this cluster. It may be from a member that has lost its data directory.
func (a *Addresses) noteEmpty(h *hello) {
	if h.clustered() || h.Name != a.o.Name {
		return
	}
	a.heard.mu.Lock()
	defer a.heard.mu.Unlock()
	for _, n := range a.state().others(h.Host) {
		if a.o.Book.Of(n).Peer != h.Peer {
			continue
		}
		if a.heard.empty == nil {
			a.heard.empty = map[vnodes.HostID]time.Time{}
		}
		a.heard.empty[n.ID] = time.Now()
	}
}

// Emptied reports whether a node without a cluster has lately answered at a member's address.
func (a *Addresses) Emptied(id vnodes.HostID) bool {
	a.heard.mu.Lock()
	defer a.heard.mu.Unlock()
	return time.Since(a.heard.empty[id]) < emptyFresh
}
