package node

import (
	"strings"

	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/monitor/timeline"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// openHistory loads the history that the console's graphs show. REQUIRES: the store is open, and so locks the data
// directory.
func (n *instance) openHistory() *timeline.Recorder {
	return timeline.Open(timeline.Options{
		FS: n.FS, Dir: n.FS.PathJoin(n.Config.Data, timeline.Folder), Logger: n.logger, Now: n.Host.Wall,
		Room: n.engine.Room, Read: n.readMetrics,
	})
}

// readMetrics reads the gauges and counters that the history keeps.
func (n *instance) readMetrics() timeline.Point {
	s := n.metrics.Requests().Snapshot()
	requests, failures := map[string]int64{}, map[string]int64{}
	for op := range metrics.NumOperations {
		latency := s.Total(op)
		requests[op.String()] = latency.Count()
	}
	for kind := range metrics.NumErrorKinds {
		if kind != metrics.ErrorUnprepared { // drivers prepare the statement again, and the application sees nothing
			failures[kind.String()] = s.ErrorsOf(kind)
		}
	}
	reads, writes := map[string]int64{}, map[string]int64{}
	catalog := n.cluster.Catalog()
	for _, use := range n.coordinator.TakeUse() {
		if t, ok := catalog.TableByStorage(use.Table); ok {
			name := t.Keyspace + "." + t.Name
			reads[name], writes[name] = use.Reads, use.Writes
		}
	}
	process := n.Host.Process
	if process == nil {
		process = n.metrics.Process
	}
	cpuSeconds, resident := process()
	_, debt := n.engine.Backlog()
	usage := n.engine.Usage()
	return timeline.Point{
		Requests: timeline.CountsOf(requests), Errors: timeline.CountsOf(failures),
		Latency: timeline.LatencyOf(new(s.Total())), Reads: timeline.CountsOf(reads), Writes: timeline.CountsOf(writes),
		CPUMicros: int64(cpuSeconds * 1e6), Memory: int64(resident),
		Data: int64(usage.Data), CommitLog: int64(usage.CommitLog), Debt: int64(debt),
		WithMemtables: int64(usage.Data + usage.Unflushed),
	}
}

// startEvent is the event of a node's own start.
func startEvent(self *metalog.Member, restarted bool) timeline.Event {
	if restarted {
		return timeline.Event{Kind: timeline.NodeRestarted, Subject: self.Address}
	}
	return timeline.Event{Kind: timeline.NodeStarted, Subject: self.Address}
}

// livenessEvent is the event of gossip's news about a member.
func livenessEvent(m *metalog.Member, up bool) timeline.Event {
	if up {
		return timeline.Event{Kind: timeline.NodeUp, Subject: m.Address}
	}
	return timeline.Event{Kind: timeline.NodeDown, Subject: m.Address}
}

// metadataEvents lists what a new state of the metadata log has changed. Changes of roles are left out: every login may
// read the events.
func metadataEvents(before *view.View, st *metalog.State, target schema.Target) (events []timeline.Event) {
	note := func(kind, subject, detail string) {
		events = append(events, timeline.Event{Kind: kind, Subject: subject, Detail: detail, Epoch: st.Epoch})
	}
	for _, t := range schemaNews(before.Catalog, st.Catalog, target) {
		note(timeline.SchemaChange, strings.TrimSuffix(t.Keyspace+"."+t.Name, "."), strings.ToLower(t.Object+" "+t.Kind))
	}
	if before.Ring == st.Ring {
		return events
	}
	for _, m := range st.Ring.Nodes() {
		old, known := before.Ring.Node(m.ID)
		joining := !known || old.State == vnodes.StateJoining || old.State == vnodes.StateJoiningRead || old.State == vnodes.StateWaiting
		if joining && m.State == vnodes.StateNormal {
			note(timeline.NodeJoined, m.Address, "")
		}
	}
	for _, old := range before.Ring.Nodes() {
		if _, still := st.Ring.Node(old.ID); !still {
			note(timeline.NodeLeft, old.Address, "")
		}
	}
	noted := map[string]bool{}
	for _, m := range st.Ring.Nodes() {
		if status := st.Ring.Status(m.DC); status != before.Ring.Status(m.DC) && !noted[m.DC] {
			noted[m.DC] = true
			note(timeline.DatacenterStatus, m.DC, status.String())
		}
	}
	return events
}
