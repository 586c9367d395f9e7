// Package peers is what a node learns by querying the other members: their status reports, whether its own clock agrees
// with theirs, whether its data directory is an old copy, and which members are unhealthy. Start reading at Client.
package peers

import (
	"bytes"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/vmihailenco/msgpack/v5"

	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/node/host/doctor"
	"github.com/nodedb/nodedb/node/monitor/timeline"
	"github.com/nodedb/nodedb/vnodes"
)

// Timeout is how long a request waits for each node's report.
const Timeout = 2 * time.Second

// AppliedTimeout bounds one query of whether a node has applied an epoch. The caller repeats the query.
const AppliedTimeout = 5 * time.Second

// withVitals is the body of a VerbStatus that requests the vitals too.
const withVitals = "vitals"

// withLinks likewise requests the links.
const withLinks = "links"

// Cluster is what this node knows of the cluster.
type Cluster interface {
	View() *view.View
	Alive(id vnodes.HostID) bool
	Unhealthy(id vnodes.HostID) bool
	Peer(n *vnodes.Node) rpc.Peer
}

// Report is a node's description of itself, the response to VerbStatus.
type Report struct {
	Load    uint64           `msgpack:"load"`
	Hints   map[string]int64 `msgpack:"hints"`           // waiting here, by host id
	Lost    map[string]int64 `msgpack:"lost"`            // hints not kept or given up here since the start, by host id
	Batches int64            `msgpack:"batches"`         // logged ones kept here
	Pending []uint32         `msgpack:"pending"`         // memory tables that wait for their rows, by storage id
	Wall    int64            `msgpack:"wall"`            // wall clock, µs
	Stamp   int64            `msgpack:"stamp"`           // what timestamps follow, µs
	Taken   uint64           `msgpack:"taken"`           // the ring of which all is here that the node takes
	Ranges  int              `msgpack:"ranges"`          // that it copies of a move
	Copied  int              `msgpack:"copied"`          // of these
	Open    bool             `msgpack:"open"`            // security.IsOpen
	Login   bool             `msgpack:"login,omitempty"` // clients have to log in
	Size    float64          `msgpack:"size"`            // of the machine
	Disk    *Disk            `msgpack:"disk,omitempty"`  // nil: not known

	// RequiresTLS says that the node has internode_encryption: all.
	RequiresTLS bool `msgpack:"requires_tls,omitempty"`

	// Led is the ring of which the node has streamed the ranges that others of its datacenter copy from it.
	Led uint64 `msgpack:"led,omitempty"`

	// UnprovenClock is the opposite of clock.HLC.Proven.
	UnprovenClock bool `msgpack:"unproven,omitempty"`
	// DistrustedClock says that the node refuses writes because of its clock.
	DistrustedClock bool `msgpack:"distrusted,omitempty"`

	Parts *LoadParts `msgpack:"parts,omitempty"` // nil: the release reports only Load

	Tablespaces []string `msgpack:"tablespaces,omitempty"` // their names, without the data directory

	Links *Links `msgpack:"links,omitempty"` // where they are asked for

	SilentDatacenters []string `msgpack:"silent,omitempty"` // those that auto_failover would withdraw

	Vitals *doctor.Vitals `msgpack:"vitals,omitempty"` // where they are asked for
}

// LoadParts are the main parts of a Report's Load, in bytes.
type LoadParts struct {
	Data      uint64 `msgpack:"data"`
	CommitLog uint64 `msgpack:"log"`
	Unflushed uint64 `msgpack:"unflushed,omitempty"`
}

// Disk is the disk usage in a Report.
type Disk struct {
	Data  uint64 `msgpack:"data"`  // bytes of SSTables
	Spare uint64 `msgpack:"spare"` // bytes until writes are refused
}

// Client requests the reports of members, and answers their requests.
type Client struct {
	Self      vnodes.HostID
	Cluster   Cluster
	Transport rpc.Transport
	Health    *Health
	// Own and OwnVitals describe this node.
	Own       func() Report
	OwnVitals func() *doctor.Vitals
	// OwnHistory returns a part of this node's history.
	OwnHistory func(timeline.Query) timeline.Excerpt
	// HintLag returns the age of the oldest hint here, for each member that has some.
	HintLag func() map[vnodes.HostID]time.Duration
	// Go runs a function on a goroutine that the node waits for.
	Go func(func())

	answering atomic.Int32 // requests for history
}

// Handle answers VerbStatus.
func (c *Client) Handle(in *rpc.Inbound) {
	if request, ok := bytes.CutPrefix(in.Body, []byte(withHistory)); ok {
		c.answerHistory(in, request)
		return
	}
	var body bytes.Buffer
	e := msgpack.NewEncoder(&body)
	e.SetSortMapKeys(true) // equal reports are equal bytes
	r := c.Own()
	switch string(in.Body) {
	case withVitals:
		r.Vitals = c.OwnVitals()
	case withLinks:
		r.Links = new(c.OwnLinks())
	}
	err := e.Encode(r)
	in.Reply(body.Bytes(), err)
}

// errNoAnswer marks a member that is not believed up.
var errNoAnswer = errors.New("node is down")

// Ask requests a member's report, unless gossip reports the member as down.
func (c *Client) Ask(to *vnodes.Node, timeout time.Duration, done func(Report, error)) {
	switch {
	case to.ID == c.Self:
		done(c.Own(), nil)
	case !c.Cluster.Alive(to.ID):
		done(Report{}, errNoAnswer)
	default:
		c.Fetch(to, timeout, done)
	}
}

// AskWithLinks is Ask for a report that includes the member's links.
func (c *Client) AskWithLinks(to *vnodes.Node, done func(Report, error)) {
	switch {
	case to.ID == c.Self:
		r := c.Own()
		r.Links = new(c.OwnLinks())
		done(r, nil)
	case !c.Cluster.Alive(to.ID):
		done(Report{}, errNoAnswer)
	default:
		c.send(to, []byte(withLinks), Timeout, done)
	}
}

// Fetch requests another member's report, even if gossip reports the member as down.
func (c *Client) Fetch(to *vnodes.Node, timeout time.Duration, done func(Report, error)) {
	c.send(to, nil, timeout, done)
}

// FetchVitals is Fetch for a report that includes the member's vitals.
func (c *Client) FetchVitals(to *vnodes.Node, done func(Report, error)) {
	c.send(to, []byte(withVitals), Timeout, done)
}

func (c *Client) send(to *vnodes.Node, request []byte, timeout time.Duration, done func(Report, error)) {
	decode := func(body []byte, err error) {
		var r Report
		if err == nil {
			err = msgpack.Unmarshal(body, &r)
		}
		done(r, err)
	}
	c.Transport.Send(&rpc.Call{To: c.Cluster.Peer(to), Verb: rpc.VerbStatus, Body: request, Timeout: timeout, Done: decode})
}

// expected returns the members without those that are both down and not awaited.
func (c *Client) expected(ring *vnodes.Ring) []*vnodes.Node {
	return slices.DeleteFunc(slices.Clone(ring.Nodes()), func(n *vnodes.Node) bool {
		return n.ID != c.Self && !ring.Awaited(n) && !c.Cluster.Alive(n.ID)
	})
}

// All returns the reports of the members that answer. It queries every awaited member, because a node that has just
// started has received no gossip yet.
func (c *Client) All(st *metalog.State) map[vnodes.HostID]Report {
	all := map[vnodes.HostID]Report{c.Self: c.Own()}
	var mu sync.Mutex
	var asked sync.WaitGroup
	for _, m := range c.expected(st.Ring) {
		if m.ID == c.Self {
			continue
		}
		asked.Add(1)
		c.Fetch(m, Timeout, func(r Report, err error) {
			defer asked.Done()
			mu.Lock()
			defer mu.Unlock()
			if err == nil {
				all[m.ID] = r
			}
		})
	}
	asked.Wait()
	return all
}

// StateOf returns the word that nodedb status shows for a member.
func (c *Client) StateOf(m *vnodes.Node) string {
	if m.State == vnodes.StateRemoving {
		return "removing"
	}
	if !c.Cluster.Alive(m.ID) {
		return "down"
	}
	switch m.State {
	case vnodes.StateJoining, vnodes.StateJoiningRead, vnodes.StateWaiting:
		return "joining"
	case vnodes.StateLeaving, vnodes.StateLeavingRead:
		return "leaving"
	}
	return "up"
}
