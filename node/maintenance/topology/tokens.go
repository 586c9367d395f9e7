package topology

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/hardware"
)

// minTokens and maxTokens bound the number of tokens that is derived from a machine's size.
const minTokens, maxTokens = 4, 256

// MachineSize returns this machine's relative capacity: its number of cores, limited to one for each 4 GiB of memory.
func MachineSize() float64 {
	m := hardware.Local()
	return min(float64(m.Cores), float64(m.Memory)/(4<<30))
}

// wantedTokens returns how many tokens this node joins with. Unless a setting gives the number, the node uses the other
// members' median ratio of tokens to machine size, so that equal machines get equal ownership.
func (tm *Manager) wantedTokens(ctx context.Context, st *metalog.State) int {
	if tokens, ok := tm.Config.Tokens(); ok {
		return tokens
	}
	var known []float64
	for id, r := range tm.reportsOf(ctx, tm.sample(st)) {
		if m, _ := st.Member(id); r.Size > 0 {
			known = append(known, float64(m.Weight)/r.Size)
		}
	}
	if len(known) == 0 {
		return config.UsualTokens
	}
	slices.Sort(known)
	return int(math.Round(min(max(known[len(known)/2]*MachineSize(), minTokens), maxTokens)))
}

// matchesSettings reports whether this node has, or is moving to, the rack and number of tokens in its settings.
func (tm *Manager) matchesSettings(m *metalog.Member) bool {
	then := m.Then()
	tokens, ok := tm.Config.Tokens()
	return then.Rack == tm.Config.Rack && (!ok || then.Weight == tokens)
}

// relocate begins the change to the rack and number of tokens in this node's settings. Ranges are streamed as for a
// join or a decommission. After a cancellation, relocate returns an error until the node is restarted.
func (tm *Manager) relocate(ctx context.Context, st *metalog.State, m *metalog.Member) error {
	if tm.relocating {
		return fmt.Errorf("the relocation was cancelled, so this node keeps rack %s and %d tokens although its "+
			"settings differ: restart it to apply them", m.Rack, m.Weight)
	}
	position := &vnodes.Place{Rack: tm.Config.Rack, Weight: m.Then().Weight}
	if tokens, ok := tm.Config.Tokens(); ok {
		position.Weight = tokens
	}
	if position.Weight == 0 && len(m.Tokens) > 0 {
		if err := cmp.Or(checkEnoughNodes(st, m), checkRemainingUp(st, m.ID, tm.Cluster.Alive)); err != nil {
			return err
		}
	}
	step := metalog.Step{Host: m.ID, From: m.State, To: m.State, Place: position}
	if err := tm.checkDiskSpace(ctx, st, step); err != nil {
		return err
	}
	_, err := tm.proposeStep(ctx, step)
	if err == nil {
		tm.relocating = true
		tm.Logger.Info("changing this node's rack or number of tokens",
			"rack", position.Rack, "tokens", position.Weight, "was_rack", m.Rack, "was_tokens", m.Weight)
	}
	return err
}
