package locks

import (
	"sync"
	"time"

	"github.com/vmihailenco/msgpack/v5"

	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
)

// send calls done once with a host's answer. If the link to the host fails, another node relays the request, so that one
// broken link makes no owner choose another host. Every request may arrive twice. done must not block.
func (s *Service) send(to *vnodes.Node, r *request, done func(answer)) {
	if to.ID == s.Self {
		s.serve(r, done)
		return
	}
	finish := func(a answer) {
		if a.Unreached {
			a.err = errSilent
		}
		noteFailure(&s.silent, to.ID, a.err)
		done(a)
	}
	via := s.routeTo(to)
	s.call(via, to, r, func(a answer) {
		if a.err != nil {
			if other := s.routeTo(to); other.ID != via.ID {
				s.call(other, to, r, finish)
				return
			}
		}
		if a.Unreached && !s.Links.Broken(to.ID) { // the link that is broken now may be the relay's
			s.call(to, to, r, finish)
			return
		}
		finish(a)
	})
}

// routeTo returns the node that is sent a host's requests: the host itself, or else a relay, if possible a near one.
func (s *Service) routeTo(host *vnodes.Node) *vnodes.Node {
	isLinked := func(n *vnodes.Node) bool { return s.Reachable(n.ID) && !failedWithin(&s.unlinked, n.ID, Lease) }
	if isLinked(host) || !s.Cluster.Alive(host.ID) {
		return host
	}
	via := host
	for _, n := range s.Cluster.View().Ring.Nodes() {
		if n.ID != s.Self && isLinked(n) {
			if via = n; n.DC == s.DC {
				break
			}
		}
	}
	return via
}

// call sends a request to a host by way of a node, which may be that host.
func (s *Service) call(via, to *vnodes.Node, r *request, done func(answer)) {
	timeout := callTimeout + 2*s.Links.Distance(to)
	if r.Claim != nil {
		timeout += renewEvery
	}
	if via.ID != to.ID {
		s.Stats.Relayed.Add(1)
		relayed := *r
		relayed.For, r = &to.ID, &relayed
		timeout += callTimeout/4 + 4*s.Links.Distance(via) // the relay's own call times out first
	}
	body, err := msgpack.Marshal(r)
	if err != nil {
		done(answer{err: err})
		return
	}
	answered := func(body []byte, err error) {
		var a answer
		if a.err = err; err == nil {
			a.err = msgpack.Unmarshal(body, &a)
		}
		noteFailure(&s.unlinked, via.ID, a.err)
		done(a)
	}
	s.Transport.Send(&rpc.Call{To: s.Cluster.Peer(via), Verb: rpc.VerbLocks, Body: body, Timeout: timeout, Done: answered})
}

// relay passes another node's request on to its host.
func (s *Service) relay(r request, reply func(answer)) {
	var to *vnodes.Node
	if v := s.Cluster.View(); v != nil {
		to, _ = v.Ring.Node(*r.For)
	}
	if r.For = nil; to == nil {
		reply(answer{Unreached: true})
		return
	}
	s.call(to, to, &r, func(a answer) {
		a.Unreached = a.err != nil
		reply(a)
	})
}

func noteFailure(failures *sync.Map, id vnodes.HostID, err error) {
	if err == nil {
		failures.Delete(id)
	} else {
		failures.Store(id, time.Now())
	}
}

func failedWithin(failures *sync.Map, id vnodes.HostID, d time.Duration) bool {
	at, failed := failures.Load(id)
	return failed && time.Since(at.(time.Time)) <= d
}

// ask is send that gives the answer to a channel.
func (s *Service) ask(to *vnodes.Node, r *request) <-chan answer {
	answered := make(chan answer, 1)
	s.send(to, r, func(a answer) { answered <- a })
	return answered
}

// askAll returns the answers of all nodes that can be asked.
func (s *Service) askAll(r *request) (all []answer) {
	answers := []<-chan answer{s.ask(s.self, r)}
	for _, n := range s.Cluster.View().Ring.Nodes() {
		if n.ID != s.Self && s.usable(n) {
			answers = append(answers, s.ask(n, r))
		}
	}
	for _, answered := range answers {
		all = append(all, <-answered)
	}
	return all
}

// usable reports whether a node can be asked.
func (s *Service) usable(n *vnodes.Node) bool {
	if n.ID == s.Self {
		return true
	}
	return !failedWithin(&s.silent, n.ID, Lease) && s.Reachable(s.routeTo(n).ID)
}

// probe sends an empty renewal to the silent hosts that seem to be up, so that no session has to wait for them again.
func (s *Service) probe() {
	for _, n := range s.Cluster.View().Ring.Nodes() {
		if failedWithin(&s.silent, n.ID, Lease) && s.Cluster.Alive(n.ID) {
			s.send(n, &request{}, func(answer) {})
		}
	}
}
