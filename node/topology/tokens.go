package topology

import (
	"context"
	"fmt"
	"math"
	"runtime"
	"slices"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/peers"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// leastTokens and mostTokens bound what follows from a machine's size.
const leastTokens, mostTokens = 4, 256

// MachineSize is how much a machine can do beside others: its cores, or as many as its memory is enough for at 4 GiB each.
func MachineSize() float64 {
	return min(float64(runtime.GOMAXPROCS(0)), float64(storage.MemoryBytes())/(4<<30))
}

// wantedTokens is how many tokens this node is to have when it joins. Where no setting says so it has as many for its size as the other members have for theirs, so that machines of
// one kind are equal whatever they are.
func (tm *Manager) wantedTokens(ctx context.Context, st *metalog.State) int {
	if tokens, ok := tm.Config.Tokens(); ok {
		return tokens
	}
	ratios := make(chan float64, len(st.Members))
	for i := range st.Members {
		m := &st.Members[i].Node
		if m.ID == tm.Self || m.State != vnodes.StateNormal || m.Weight == 0 {
			ratios <- 0
			continue
		}
		tm.Peers.Ask(m, peers.Timeout, func(r peers.Report, err error) {
			if err != nil || r.Size <= 0 {
				ratios <- 0
				return
			}
			ratios <- float64(m.Weight) / r.Size
		})
	}
	var known []float64
	for range st.Members {
		select {
		case ratio := <-ratios:
			if ratio > 0 {
				known = append(known, ratio)
			}
		case <-ctx.Done():
			return config.UsualTokens
		}
	}
	if len(known) == 0 {
		return config.UsualTokens
	}
	slices.Sort(known)
	return int(math.Round(min(max(known[len(known)/2]*MachineSize(), leastTokens), mostTokens)))
}

// placed reports whether this node is where its settings want it, or on its way there.
func (tm *Manager) placed(m *metalog.Member) bool {
	then := m.Then()
	tokens, ok := tm.Config.Tokens()
	return then.Rack == tm.Config.Rack && (!ok || then.Weight == tokens)
}

// resettle begins to move this node to where its settings want it since it was started again: ranges go to it and from it as when a node joins or leaves.
func (tm *Manager) resettle(ctx context.Context, st *metalog.State, m *metalog.Member) error {
	if tm.resettling {
		return fmt.Errorf("this node was told to stay as it is, rack %s and %d tokens, though its settings differ: start it again to have it move", m.Rack, m.Weight)
	}
	place := &vnodes.Place{Rack: tm.Config.Rack, Weight: m.Then().Weight}
	if tokens, ok := tm.Config.Tokens(); ok {
		place.Weight = tokens
	}
	if place.Weight == 0 && len(m.Tokens) > 0 {
		if err := checkEnoughNodes(st, m); err != nil {
			return err
		}
	}
	step := metalog.Step{Host: m.ID, From: m.State, To: m.State, Place: place}
	if err := tm.checkDiskSpace(st, step); err != nil {
		return err
	}
	_, err := tm.proposeStep(ctx, step)
	if err == nil {
		tm.resettling = true
		tm.Logger.Info("this node gets another place on the ring", "rack", place.Rack, "tokens", place.Weight, "was_rack", m.Rack, "was_tokens", m.Weight)
	}
	return err
}
