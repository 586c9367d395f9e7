package node

import (
	"net/http"
	"sync"
	"time"

	"github.com/vmihailenco/msgpack/v5"

	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/node/doctor"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// withVitals is the body of a VerbStatus that asks for them. Releases without them ignore it.
const withVitals = "vitals"

func (n *Node) vitals() *doctor.Vitals {
	v := doctor.Machine(n.Config, n.FS)
	v.Release, v.Schema, v.OpenFiles, v.Memory = n.Release, n.cluster.Catalog().Version, int64(openFileLimit()), storage.MemoryBytes()
	v.DiskFull, v.ClockRefused = n.engine.Room() != nil, n.clock.Trusted() != nil
	_, v.CompactionDebt = n.engine.Backlog()
	if why := n.moves.waitsFor.Load(); why != nil {
		v.MoveWaits = *why
	}
	snapshots, _ := n.snapshots.List() // those that can be read
	for _, s := range snapshots {
		if s.Expires.IsZero() && time.Since(s.Taken) > doctor.OldSnapshot {
			v.OldSnapshots = append(v.OldSnapshots, s.Name)
		}
	}
	return v
}

// examine asks the live members for their vitals.
func (n *Node) examine() []doctor.Member {
	status, st := n.Status(), n.log.State()
	members := make([]doctor.Member, len(status.Nodes))
	var all sync.WaitGroup
	for i := range members {
		one := &members[i]
		one.RingNode = status.Nodes[i]
		id, _ := vnodes.ParseHostID(one.HostID)
		m, ok := st.Member(id)
		switch one.Voter = st.IsVoter(id); {
		case id == n.cluster.self:
			one.Vitals = n.vitals()
		case ok && n.cluster.Alive(id):
			all.Add(1)
			asked := n.clock.Wall()
			n.transport.Send(&rpc.Call{To: n.cluster.Peer(&m.Node), Verb: rpc.VerbStatus, Body: []byte(withVitals), Timeout: statusTimeout, Done: func(body []byte, err error) {
				defer all.Done()
				var r report
				if one.Silent = err != nil || msgpack.Unmarshal(body, &r) != nil; !one.Silent {
					one.Vitals, one.Skew = r.Vitals, time.Duration(max(0, asked-r.Wall, r.Wall-n.clock.Wall()))*time.Microsecond
				}
			}})
		}
	}
	all.Wait()
	return members
}

func (n *Node) diagnose(*http.Request) (doctor.Diagnosis, error) {
	st := n.log.State()
	return doctor.Diagnose(&doctor.Cluster{Self: n.vitals(), Address: n.Config.Listen, Members: n.examine(), Ring: st.Ring, Catalog: st.Catalog}), nil
}

// measureHealth registers what alerts go by.
func (n *Node) measureHealth() {
	s := n.coordinator.Stats()
	n.metrics.CounterFunc("nodedb_coordinator_answered_total", "Requests whose time is counted.", func() float64 { return float64(s.Answered.Load()) })
	n.metrics.CounterFunc("nodedb_coordinator_answered_seconds_total", "The time that those took.", func() float64 { return float64(s.AnsweredUs.Load()) / 1e6 })
	n.metrics.GaugeFunc("nodedb_members_down", "Members that this node believes down.", func() (down float64) {
		for _, m := range n.cluster.View().Ring.Nodes() {
			down += oneIf(n.stateOf(m) == "down")
		}
		return down
	})
	n.metrics.GaugeFunc("nodedb_storage_spare_bytes", "What the disk takes until writes are refused.", func() float64 {
		spare, _ := n.engine.Spare()
		return float64(spare)
	})
}
