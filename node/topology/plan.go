package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/query/server/httpapi"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// RingPlan is what moves now, or would if all nodes that wait joined.
type RingPlan struct {
	Waiting []string     `json:"waiting" nullable:"false" doc:"addresses of nodes that wait to join"`
	Moving  []string     `json:"moving" nullable:"false" doc:"addresses of nodes that join, leave, are removed or get another share now"`
	Nodes   []PlanMember `json:"nodes" nullable:"false"`
	Bytes   uint64       `json:"bytes" doc:"about how much is copied, by what the node asked holds"`
	Before  float64      `json:"before" doc:"what the node that owns most for its weight owns, as a multiple of the mean"`
	After   float64      `json:"after"`
	Cluster string       `json:"cluster"`
	Flows   []Flow       `json:"flows" nullable:"false" doc:"what moves from whom to whom, the most first"`
}

// Flow is what one node takes over from another.
type Flow struct {
	From  string `json:"from" doc:"address"`
	To    string `json:"to" doc:"address"`
	Bytes uint64 `json:"bytes"`
}

// PlanMember is one node's part.
type PlanMember struct {
	Address string  `json:"address"`
	Before  float64 `json:"before" doc:"share of all copies that it owns, 0 to 1"`
	After   float64 `json:"after"`
	Bytes   uint64  `json:"bytes" doc:"about how much it copies"`
	DC      string  `json:"dc"`
	Rack    string  `json:"rack"`
	State   string  `json:"state" doc:"as in the ring; waiting: it joins once the plan is applied"`
	Tokens  int     `json:"tokens"`
}

// Plan says what would move if all nodes that wait joined now.
func (n *Node) Plan() *RingPlan {
	st := n.log.State()
	p := &RingPlan{Waiting: []string{}, Moving: []string{}, Nodes: []PlanMember{}, Flows: []Flow{}, Cluster: st.Name}
	var then []vnodes.Node
	for i := range st.Members {
		m := st.Members[i].Node
		switch {
		case m.State == vnodes.StateWaiting:
			p.Waiting = append(p.Waiting, m.Address)
		case m.State.Moving() || m.Next != nil:
			p.Moving = append(p.Moving, m.Address)
		}
		then = append(then, m)
	}
	for i := range then {
		if m := &then[i]; m.State == vnodes.StateWaiting {
			m.Tokens, m.State = vnodes.ChooseTokens(vnodes.NewRing(st.RingEpoch, then), m, st.Epoch), vnodes.StateJoining
		}
	}
	n.planMoves(p, st, vnodes.NewRing(st.RingEpoch, then))
	return p
}

// planMoves adds up the ranges of all keyspaces with tables, each weighed by what a copy of it takes.
func (n *Node) planMoves(p *RingPlan, st *metalog.State, ring *vnodes.Ring) {
	nodes, flows := map[vnodes.HostID]*PlanMember{}, flows{}
	for _, m := range ring.Nodes() {
		nodes[m.ID] = n.planMember(m, st)
	}
	all := [2]float64{}
	keyspaces := slices.Collect(maps.Values(st.Catalog.Keyspaces))
	if len(keyspaces) == 0 {
		keyspaces = []*schema.Keyspace{{Replication: vnodes.Replication{Factor: 1}}}
	}
	for _, ks := range keyspaces {
		ranges := ring.Place(ks.Replication).Ranges()
		density := n.density(ks.Tables, ranges)
		for _, rr := range ranges {
			size := density * width(rr.Range)
			flows.add(rr.Replicas, size)
			for side, owners := range [][]*vnodes.Node{rr.Replicas.Old, rr.Replicas.New} {
				for _, m := range owners {
					one := nodes[m.ID]
					all[side] += size
					if side == 0 {
						one.Before += size
						continue
					}
					if one.After += size; !owns(rr.Replicas.Old, m.ID) {
						one.Bytes += uint64(size)
						p.Bytes += uint64(size)
					}
				}
			}
		}
		p.Before = max(p.Before, ring.UnevennessBefore(ks.Replication))
		p.After = max(p.After, ring.Unevenness(ks.Replication))
	}
	for _, m := range ring.Nodes() {
		one := nodes[m.ID]
		one.Before, one.After = one.Before/max(all[0], 1), one.After/max(all[1], 1)
		p.Nodes = append(p.Nodes, *one)
	}
	p.Flows = flows.list()
}

func (n *Node) planMember(m *vnodes.Node, st *metalog.State) *PlanMember {
	one := &PlanMember{Address: m.Address, DC: m.DC, Rack: m.Rack, State: n.stateOf(m), Tokens: len(m.Tokens)}
	if now, ok := st.Member(m.ID); ok && now.State == vnodes.StateWaiting {
		one.State, one.Tokens = "waiting", 0
	}
	return one
}

// flows adds up what each node takes over from each other.
type flows map[[2]string]float64

// add counts a range that moves: each new owner takes it from one that gives it up or, where nobody does, from the first of those that have it.
func (f flows) add(r *vnodes.Replicas, size float64) {
	if !r.Moving() {
		return
	}
	var givers []*vnodes.Node
	for _, m := range r.Old {
		if !owns(r.New, m.ID) {
			givers = append(givers, m)
		}
	}
	if givers == nil {
		givers = r.Old
	}
	taken := 0
	for _, m := range r.New {
		if !owns(r.Old, m.ID) && len(givers) > 0 {
			f[[2]string{givers[taken%len(givers)].Address, m.Address}] += size
			taken++
		}
	}
}

func (f flows) list() []Flow {
	list := []Flow{}
	for pair, size := range f {
		list = append(list, Flow{pair[0], pair[1], uint64(size)})
	}
	slices.SortFunc(list, func(a, b Flow) int {
		return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), cmp.Compare(a.From, b.From), cmp.Compare(a.To, b.To))
	})
	return list
}

// moves reports whether anything changes owners, or would.
func (p *RingPlan) moves() bool { return len(p.Flows) > 0 || len(p.Waiting)+len(p.Moving) > 0 }

// byPlace gives the nodes by datacenter, rack and address.
func (p *RingPlan) byPlace() []*PlanMember {
	list := make([]*PlanMember, len(p.Nodes))
	for i := range p.Nodes {
		list[i] = &p.Nodes[i]
	}
	slices.SortFunc(list, func(a, b *PlanMember) int {
		x, _ := netip.ParseAddr(a.Address)
		y, _ := netip.ParseAddr(b.Address)
		return cmp.Or(cmp.Compare(a.DC, b.DC), cmp.Compare(a.Rack, b.Rack), x.Compare(y))
	})
	return list
}

// width is a range's share of the ring.
func width(r vnodes.Range) float64 { return float64(uint64(r.End)-uint64(r.Start)) / (1 << 63) / 2 }

// density is how many bytes a copy of a keyspace takes, as far as can be told from what this node holds.
func (n *Node) density(tables map[string]*schema.Table, ranges []vnodes.RangeReplicas) float64 {
	held, owned := 0.0, 0.0
	for _, rr := range ranges {
		if owns(rr.Replicas.Old, n.cluster.self) {
			owned += width(rr.Range)
		}
	}
	for _, t := range tables {
		if size, err := n.engine.Size(t.Storage, vnodes.Range{Start: vnodes.MinToken, End: vnodes.MaxToken}); err == nil {
			held += float64(size)
		}
	}
	return max(held/max(owned, 1e-9), 1) // shares are told of empty tables, too
}

// joinNow has this node join that waits.
func (n *Node) joinNow() {
	n.told.Store(true)
	n.wakeSettle()
}

func (n *Node) wakeSettle() {
	select {
	case n.ringNews <- struct{}{}:
	default:
	}
}

// Apply has all nodes that wait join: each begins by itself, for it alone knows whether it is to take another's place. It returns once none waits.
func (n *Node) Apply(ctx context.Context) error {
	for {
		if err := n.log.CatchUp(ctx); err != nil {
			return err
		}
		var waiting []string
		for _, m := range n.log.State().Members {
			if m.State != vnodes.StateWaiting {
				continue
			}
			waiting = append(waiting, m.Address)
			if m.ID == n.cluster.self {
				n.joinNow()
			} else {
				n.transport.Send(&rpc.Call{To: n.cluster.Peer(&m.Node), Verb: rpc.VerbJoin, Timeout: statusTimeout, Done: func([]byte, error) {}})
			}
		}
		if len(waiting) == 0 {
			return nil
		}
		select {
		case <-time.After(retryMove):
		case <-ctx.Done():
			return fmt.Errorf("%s waits still, and its log says why: %w", namesOf(waiting), ctx.Err())
		}
	}
}

// Cancel has all nodes stay where they are: who joins waits again, who leaves stays. A node that is removed, or replaced, stays so.
func (n *Node) Cancel(ctx context.Context) error {
	if err := n.log.CatchUp(ctx); err != nil {
		return err
	}
	var steps []metalog.Step
	back := map[vnodes.NodeState]vnodes.NodeState{vnodes.StateJoining: vnodes.StateWaiting, vnodes.StateLeaving: vnodes.StateNormal}
	for _, m := range n.log.State().Members {
		if to, ok := back[m.State]; ok {
			steps = append(steps, metalog.Step{Host: m.ID, From: m.State, To: to})
		} else if now := m.Now(); m.Next != nil {
			steps = append(steps, metalog.Step{Host: m.ID, From: m.State, To: m.State, Place: &now})
		}
	}
	if len(steps) == 0 {
		return fmt.Errorf("%w: no node joins or leaves. To cancel a change of replication, alter the keyspace back", metalog.ErrInvalid)
	}
	_, _, err := n.log.Propose(ctx, &metalog.Entry{Kind: metalog.EntryMove, Steps: steps})
	return err
}

// ringPlan answers /v1/ring-plan, and after POST /v1/ring-plan/apply and /cancel with what follows.
func (n *Node) ringPlan(do func(context.Context) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), removeTimeout)
		defer cancel()
		var err error
		if do != nil {
			err = do(ctx)
		}
		switch {
		case errors.Is(err, metalog.ErrInvalid):
			httpapi.Refuse(w, wire.Errorf(wire.CodeInvalid, "%v", err))
		case err != nil:
			httpapi.Refuse(w, err)
		default:
			httpapi.Reply(w, n.Plan())
		}
	}
}

// PrintPlan writes a plan as a table.
func PrintPlan(w io.Writer, p *RingPlan) {
	for _, list := range []struct {
		what string
		who  []string
	}{{"Waiting to join", p.Waiting}, {"Moving now", p.Moving}} {
		if len(list.who) > 0 {
			_, _ = fmt.Fprintf(w, "%s: %s\n", list.what, namesOf(list.who))
		}
	}
	if p.Bytes == 0 && len(p.Waiting)+len(p.Moving) == 0 {
		_, _ = fmt.Fprintln(w, "Nothing moves.")
	}
	t := table.NewWriter()
	t.SetOutputMirror(w)
	t.SetStyle(table.StyleLight)
	t.AppendHeader(table.Row{"address", "owns", "will own", "copies"})
	for _, m := range p.Nodes {
		t.AppendRow(table.Row{m.Address, fmt.Sprintf("%.1f%%", 100*m.Before), fmt.Sprintf("%.1f%%", 100*m.After), bytesText(m.Bytes)})
	}
	t.Render()
	_, _ = fmt.Fprintf(w, "About %s to copy. The node that owns most for its tokens owns %.2f times the mean, then %.2f.\n", bytesText(p.Bytes), p.Before, p.After)
}
