package peers

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// unhealthyAfter is how long a member's stall must have been the exception. Nodes that stall or recover together notice
// that at different moments, and the first or last of them must not be taken out meanwhile. It exceeds the
// pause between probes, the pause between samples and the delay of gossip together.
const unhealthyAfter = 2500 * time.Millisecond

// StallGossip spreads which nodes have a stalled disk. gossip.Members implements it.
type StallGossip interface {
	SetStalled(stalled bool)
	Stalled() []vnodes.HostID
}

// Health decides which members are unhealthy: up, but unable to serve. gossip/DESIGN.md has the rules. Its methods are
// safe for concurrent use, and take no lock.
type Health struct {
	Self    vnodes.HostID
	Cluster Cluster
	Disk    func() storeapi.DiskState
	Logger  *slog.Logger
	// Contact is checked by Run too.
	Contact Contact
	// Checked, if set, is called by Run after each check.
	Checked func()

	stalled atomic.Pointer[map[vnodes.HostID]bool] // live members with a stalled disk; true for the unhealthy ones

	// These belong to the goroutine of Run.
	announced   bool                        // gossip says that this node's disk is stalled
	exceptional map[vnodes.HostID]time.Time // since when each stall is the exception
}

func (h *Health) verdicts() map[vnodes.HostID]bool {
	if m := h.stalled.Load(); m != nil {
		return *m
	}
	return nil
}

// Unhealthy reports whether a member is up, but should be used only where no other member will do.
func (h *Health) Unhealthy(id vnodes.HostID) bool { return h.verdicts()[id] }

// Stalled reports whether a member is up, and says that its disk hangs or is very slow.
func (h *Health) Stalled(id vnodes.HostID) bool {
	_, stalled := h.verdicts()[id]
	return stalled
}

// Run samples this node's disk and links, and follows the members' news, until ctx ends. gossip may be nil.
func (h *Health) Run(ctx context.Context, gossip StallGossip) {
	step := func(_ context.Context, run *background.Run) error {
		run.Skip()
		h.update(run, gossip)
		h.checkContact(run)
		if h.Checked != nil {
			h.Checked()
		}
		return nil
	}
	background.Loop(ctx, background.Job{
		Name: "health_check", Control: true, Pause: storeapi.DiskSamplePause, Step: step,
	})
}

func (h *Health) checkContact(run *background.Run) {
	if !h.Contact.check(time.Now()) {
		return
	}
	err := h.Contact.Err()
	run.Go(func() error { // the log may be on a disk that hangs
		if err != nil {
			h.Logger.Warn("this node is cut off, and sends clients to other nodes; check the network", "error", err)
		} else {
			h.Logger.Info("this node is no longer cut off")
		}
		return nil
	})
}

func (h *Health) update(run *background.Run, gossip StallGossip) {
	disk := h.Disk()
	var reported []vnodes.HostID
	if gossip != nil {
		if disk.Stalled != h.announced {
			gossip.SetStalled(disk.Stalled)
			h.announced = disk.Stalled
		}
		reported = gossip.Stalled()
	}
	if disk.Stalled {
		reported = append(reported, h.Self)
	}
	before := h.verdicts()
	if len(reported)+len(before) == 0 {
		return
	}
	ring := h.Cluster.View().Ring
	now := h.judge(ring, reported)
	h.stalled.Store(&now)
	if !maps.Equal(before, now) {
		run.Go(func() error { // the log may be on the disk that hangs
			h.logChanges(ring, before, now, disk)
			return nil
		})
	}
}

func (h *Health) logChanges(ring *vnodes.Ring, before, now map[vnodes.HostID]bool, disk storeapi.DiskState) {
	if _, wasStalled := before[h.Self]; disk.Stalled && !wasStalled {
		h.Logger.Warn("storage: the disk is not responding, or is very slow; check the device and the kernel's log",
			"file", disk.File, "since", disk.Waited.Round(time.Millisecond))
	} else if wasStalled && !disk.Stalled {
		h.Logger.Info("storage: the disk has recovered")
	}
	for _, n := range ring.Nodes() {
		if now[n.ID] && !before[n.ID] {
			h.Logger.Warn("a node is unhealthy because its disk is stalled; requests avoid it", "address", n.Address)
		} else if before[n.ID] && !now[n.ID] && h.Cluster.Alive(n.ID) {
			h.Logger.Info("requests no longer avoid a node", "address", n.Address)
		}
	}
}

// judge returns the live members among those that report a stall. They are unhealthy only while at least half of the
// live members that store data report none.
func (h *Health) judge(ring *vnodes.Ring, reported []vnodes.HostID) map[vnodes.HostID]bool {
	verdicts := map[vnodes.HostID]bool{}
	sound, all := 0, 0
	for _, n := range ring.Nodes() {
		if !h.Cluster.Alive(n.ID) {
			continue
		}
		stalled := slices.Contains(reported, n.ID)
		if stalled {
			verdicts[n.ID] = false
		}
		if n.OnOldRing() && len(n.Tokens) > 0 {
			if all++; !stalled {
				sound++
			}
		}
	}
	earlier := h.exceptional
	h.exceptional = map[vnodes.HostID]time.Time{}
	if 2*sound < all {
		return verdicts
	}
	for id := range verdicts {
		since, known := earlier[id]
		if !known {
			since = time.Now()
		}
		h.exceptional[id], verdicts[id] = since, time.Since(since) >= unhealthyAfter
	}
	return verdicts
}

// Measure registers the metrics of health.
func (h *Health) Measure(r *metrics.Registry) {
	number := map[bool]float64{true: 1}
	r.GaugeFunc("nodedb_storage_disk_stalled", "1 while this node's disk hangs or is very slow, otherwise 0.",
		func() float64 { return number[h.Stalled(h.Self)] })
	r.GaugeFunc("nodedb_cut_off", "1 while this node sends clients away because it reaches too few nodes, otherwise 0.",
		func() float64 { return number[h.Contact.CutOff(h.Self)] })
	r.GaugeVecFunc("nodedb_member_unhealthy",
		"1 for each node that requests avoid because its disk is stalled. Only this node is listed while it is healthy.",
		[]string{"address"}, func(emit metrics.Emit) {
			byAddress := map[string]bool{} // a node and its replacement may have one address
			for _, n := range h.Cluster.View().Ring.Nodes() {
				if unhealthy := h.Unhealthy(n.ID); unhealthy || n.ID == h.Self {
					byAddress[n.Address] = unhealthy
				}
			}
			for address, unhealthy := range byAddress {
				emit(number[unhealthy], address)
			}
		})
}
