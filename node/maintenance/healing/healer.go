// Package healing lets a node recover from a damaged disk without an operator. It finds damage, has the store cut it out,
// and replaces a node whose store can't be trusted. Package topology fetches the rows again. Start reading at Healer;
// DESIGN.md has the reasons.
package healing

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/host/doctor"
	"github.com/nodedb/nodedb/node/monitor/peers"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/storage"
)

const (
	// minRetry and maxRetry bound the pause after a failure to heal. The pause doubles.
	minRetry, maxRetry = time.Second, time.Minute
	// recordedPeers is how many addresses the record has. Any member tells a damaged node of all others.
	recordedPeers = 16
)

// Options are the parts of a running node that a Healer uses.
type Options struct {
	Self    vnodes.HostID
	Dir     *Directory
	Store   *storage.Engine
	Cluster peers.Cluster
	State   func() *metalog.State
	Metrics *metrics.Registry
	// Pace waits until background work may have read some bytes.
	Pace func(ctx context.Context, bytes int, took time.Duration) error
	// Found is called when new damage is found.
	Found func()
	// Fatal stops the node.
	Fatal func(error)
}

// Healer decides what a running node does about each damaged file:
//
//	rows that other replicas have   are cut out, and topology.Manager.Rebuild fetches them
//	system entries                  restart the node, which then replaces itself (Directory), once that is safe
//	the only copy of anything       stays; the node stops when a read or a compaction needs it
type Healer struct {
	Options
	scrubber scrubber
	found    metrics.Counter
	unhealed atomic.Pointer[unhealed]
	retry    time.Duration // only step uses it
}

// unhealed is the damage that is still in place.
type unhealed struct {
	files []string
	why   string
}

// New returns a Healer, and registers its metrics.
func New(o Options) *Healer {
	h := &Healer{Options: o}
	h.unhealed.Store(&unhealed{})
	h.scrubber.init(&h.Options)
	h.found = o.Metrics.Counter("nodedb_damage_files_total", "Damaged SSTables and blob files that this process has found.")
	o.Metrics.GaugeFunc("nodedb_damage_unhealed_files", "Damaged files that are still in use.",
		func() float64 { return float64(len(h.unhealed.Load().files)) })
	o.Metrics.GaugeFunc("nodedb_damage_rebuilding_ranges", "Damaged token ranges that this node has yet to fetch from other replicas.",
		func() float64 { return float64(len(o.Store.Loss().Spans)) })
	o.Metrics.GaugeFunc("nodedb_damage_recent_incidents", "Times that this node has healed damage in the last seven days.",
		func() float64 { return float64(len(o.Dir.record.get().recent(o.Dir.now()))) })
	return h
}

// Start records the members, and starts the jobs. REQUIRES: the node is a member.
func (h *Healer) Start(jobs *background.Runner) {
	_ = h.recordMembers() // the job tries again, and reports a failure
	jobs.Start(background.Job{Name: "healing", AtStart: true, Wake: h.Store.Suspected(), Step: h.step})
	jobs.Start(background.Job{Name: "scheduled_scrub", AtStart: true, Step: h.scrubber.step})
}

// recordMembers keeps the record up to date.
func (h *Healer) recordMembers() error {
	var addresses []string
	ring := h.Cluster.View().Ring
	for _, n := range ring.Nodes() {
		if n.ID != h.Self && n.State != vnodes.StateRemoving && len(addresses) < recordedPeers {
			addresses = append(addresses, h.Cluster.Peer(n).Addr)
		}
	}
	r := h.Dir.record.get()
	if slices.Equal(r.Peers, addresses) && (r.Host == h.Self.String() && !r.Replacing || addresses == nil) {
		return nil
	}
	if self, ok := ring.Node(h.Self); ok && self.State == vnodes.StateWaiting && r.Replacing {
		return nil // Directory.Settings must still let it join after a restart
	}
	return h.Dir.record.update(func(r *record) { r.Host, r.Peers, r.Replacing = h.Self.String(), addresses, false })
}

// step heals whatever is suspected.
func (h *Healer) step(ctx context.Context, run *background.Run) error {
	run.WakeOn(h.Dir.moved)
	damage, err := h.Store.Examine(ctx)
	if err == nil {
		err = h.heal(ctx, damage)
	}
	if err = errors.Join(err, h.recordMembers()); err != nil {
		h.retry = min(max(2*h.retry, minRetry), maxRetry)
		run.After(h.retry)
		return err
	}
	if h.retry = 0; len(damage) == 0 {
		run.Skip()
		run.Drained()
	}
	return nil
}

func (h *Healer) heal(ctx context.Context, damage []storage.Damage) (err error) {
	before, now := h.unhealed.Load(), unhealed{}
	isNew := false
	for _, d := range damage {
		if now.files = append(now.files, d.File); !slices.Contains(before.files, d.File) {
			isNew = true
			h.found.Inc()
			h.Dir.logger.Error("a file is damaged", "file", d.File, "why", d.Why)
		}
	}
	if isNew {
		h.Found()
		h.unhealed.Store(&unhealed{files: now.files})
	}
	if len(damage) > 0 {
		err = h.act(ctx, damage)
	}
	if err == nil {
		h.unhealed.Store(&unhealed{})
		return nil
	}
	if now.why = err.Error(); now.why != before.why && ctx.Err() == nil {
		h.Dir.logger.Warn("damaged files are not healed", "files", now.files, "why", err)
	}
	h.unhealed.Store(&now)
	return err
}

// act cuts damage out or stops the node, or returns why it does neither.
func (h *Healer) act(ctx context.Context, damage []storage.Damage) error {
	if !h.Dir.Heals() { // the store stops by itself when it needs the file
		return errors.New("disk_failure_policy is stop")
	}
	st := h.State()
	refusal := mayCutOut(st, h.Self, damage)
	if i := slices.IndexFunc(damage, func(d storage.Damage) bool { return d.HasSystem }); i >= 0 && refusal == nil {
		if refusal = mayReplace(st, h.Self, h.isHealthy); refusal == nil {
			h.Fatal(corrupt(damage[i]))
			return ErrRestart
		}
	}
	if i := slices.IndexFunc(damage, func(d storage.Damage) bool { return d.Met }); i >= 0 && refusal != nil && !errors.Is(refusal, errNotYet) {
		h.Fatal(fmt.Errorf("%w: %w, because %w. No file was deleted. Restore a backup, or see what is lost with: "+
			"nodedb scrub --data %s --repair", corrupt(damage[i]), errUnhealable, refusal, h.Dir.config.Data))
	}
	if refusal != nil {
		return refusal
	}
	if err := h.Store.Room(); err != nil { // a cut has to flush
		return err
	}
	if err := h.Store.CutOutDamage(ctx, damage); err != nil {
		return err
	}
	h.Dir.logger.Warn("the damage was cut out; other replicas serve its ranges until they are rebuilt")
	err := h.Dir.CountIncident()
	if over := h.Dir.CheckLimit(); over != nil {
		h.Fatal(over)
	}
	return err
}

func (h *Healer) isHealthy(id vnodes.HostID) bool {
	return h.Cluster.Alive(id) && !h.Cluster.Unhealthy(id)
}

func corrupt(d storage.Damage) error {
	return fmt.Errorf("%w: %s: %w", storage.ErrCorrupt, d.File, d.Why)
}

// Vitals describes damage and healing for nodedb doctor.
func (h *Healer) Vitals() doctor.Damage {
	u, catalog := h.unhealed.Load(), h.Cluster.View().Catalog
	v := doctor.Damage{
		Files: u.files, Unhealed: u.why, Incidents: len(h.Dir.record.get().recent(h.Dir.now())),
		SetAside: h.Dir.aside(), ScrubOverdue: h.scrubber.overdue(),
	}
	for _, s := range h.Store.Loss().Spans {
		if t, ok := catalog.TableByStorage(s.Storage); ok {
			v.Rebuilding = append(v.Rebuilding, t.Keyspace+"."+t.Name)
		}
	}
	slices.Sort(v.Rebuilding)
	v.Rebuilding = slices.Compact(v.Rebuilding)
	return v
}
