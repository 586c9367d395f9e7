// Package healing lets a node recover from a damaged disk without an operator. It finds damage, has the store cut it out,
// and replaces a node whose store can't be trusted. Package topology fetches the rows again. Start reading at Healer;
// DESIGN.md has the reasons.
package healing

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/node/host/doctor"
	"github.com/nodedb/nodedb/node/monitor/peers"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/integrity"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

const (
	// minRetry and maxRetry bound the pause after a failure to heal. The pause doubles.
	minRetry, maxRetry = time.Second, time.Minute
	// recordedPeers is how many addresses the record has. Any member tells a damaged node of all others.
	recordedPeers = 16
)

// Options are the parts of a running node that a Healer uses.
type Options struct {
	Self      vnodes.HostID
	Dir       *Directory
	Store     *storage.Engine
	Cluster   peers.Cluster
	Transport rpc.Transport
	State     func() *metalog.State
	Metrics   *metrics.Registry
	// Pace waits until background work may have read some bytes.
	Pace func(ctx context.Context, bytes int) error
	// Found is called when new damage is found.
	Found func()
	// Fatal stops the node.
	Fatal func(error)
}

// Healer decides what a running node does about each damaged file:
//
//	rows that other replicas have   are cut out, and topology.Rebuilder fetches them
//	system entries                  restart the node, which then replaces itself (Directory), once that is safe
//	the only copy of anything       stays; the node stops when a read or a compaction needs it
type Healer struct {
	Options
	scrubber     scrubber
	verification verification
	found        metrics.Counter
	unhealed     atomic.Pointer[unhealed]
	retry        time.Duration // only step uses it
	others       safetySurvey  // likewise
}

// unhealed is the damage that is still in place.
type unhealed struct {
	files      []string
	why, fix   string
	unreadable bool // rows or system entries are, and not only a filter
}

// New returns a Healer, and registers its metrics.
func New(o Options) *Healer {
	h := &Healer{Options: o, others: safetySurvey{transport: o.Transport, self: o.Self, running: true}}
	h.verification.wake = make(chan struct{}, 1)
	h.unhealed.Store(&unhealed{})
	h.scrubber.init(&h.Options)
	h.found = o.Metrics.Counter("nodedb_damage_files_total", "Damaged SSTables and blob files that this process has found.")
	o.Metrics.GaugeFunc("nodedb_damage_unhealed_files", "Damaged files that are still in use.",
		func() float64 { return float64(len(h.unhealed.Load().files)) })
	o.Metrics.GaugeFunc("nodedb_damage_rebuilding_ranges", "Damaged token ranges that this node has yet to fetch from other replicas.",
		func() float64 { return float64(len(o.Store.Integrity.Loss().Spans)) })
	o.Metrics.GaugeFunc("nodedb_damage_recent_incidents", "Times that this node has healed damage in the last seven days.",
		func() float64 { return float64(len(o.Dir.record.get().recent(o.Dir.now()))) })
	return h
}

// Start records the members, and starts the jobs. REQUIRES: the node is a member.
func (h *Healer) Start(jobs *background.Runner) {
	_ = h.recordMembers() // the job tries again, and reports a failure
	jobs.Start(background.Job{
		Name: "healing", Control: true, AtStart: true, Wake: h.Store.Integrity.Suspected(), Step: h.step,
	})
	jobs.Start(background.Job{Name: "scheduled_scrub", AtStart: true, Step: h.scrubber.step})
	jobs.Start(background.Job{Name: "scrub_for_replacement", AtStart: true, Wake: h.verification.wake, Step: h.verify})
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
	run.WakeOn(h.Dir.wake)
	damage, err := h.examine(ctx)
	if len(damage) > 0 {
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

// examine returns the damage of the suspected files, and reports what is new.
func (h *Healer) examine(ctx context.Context) ([]integrity.Damage, error) {
	damage, err := h.Store.Integrity.Examine(ctx)
	if err != nil {
		return nil, err
	}
	before, isNew := h.unhealed.Load(), false
	for _, d := range damage {
		if !slices.Contains(before.files, d.File) {
			isNew = true
			h.found.Inc()
			h.Dir.logger.Error("a file is damaged", "file", d.File, "why", d.Why.Error())
		}
	}
	if h.setUnhealed(damage, before.why, before.fix); isNew {
		h.Found()
	}
	return damage, nil
}

func (h *Healer) setUnhealed(damage []integrity.Damage, why, fix string) {
	var u unhealed
	for _, d := range damage {
		u = unhealed{files: append(u.files, d.File), why: why, fix: fix, unreadable: u.unreadable || isUnreadable(d)}
	}
	h.unhealed.Store(&u)
}

// heal deals with each damaged file, and returns why some stay in place.
func (h *Healer) heal(ctx context.Context, damage []integrity.Damage) error {
	stays, err := damage, errors.New("disk_failure_policy is stop") // the store stops by itself when it needs the file
	if h.Dir.Heals() {
		stays, err = h.cutOut(ctx, damage)
		err = errors.Join(err, h.escalate(ctx, stays))
	}
	if err == nil {
		h.setUnhealed(nil, "", "")
		return nil
	}
	before := h.unhealed.Load()
	fix := h.fixOf(stays, err)
	if h.setUnhealed(stays, err.Error(), fix); err.Error() != before.why && ctx.Err() == nil && !errors.Is(err, ErrRestart) {
		h.Dir.logger.Warn("damaged files are not healed", "files", h.unhealed.Load().files, "why", err, "fix", fix)
	}
	return err
}

// cutOut removes the damaged rows that other replicas have, and returns the remaining damage.
func (h *Healer) cutOut(ctx context.Context, damage []integrity.Damage) (stays []integrity.Damage, err error) {
	st := h.State()
	cut, stays, err := h.Store.Integrity.Separable(damage, func(d integrity.Damage) bool {
		return d.HasSystem || mayCutOut(st, h.Self, d) != nil
	})
	if err != nil || len(cut) == 0 {
		return damage, err
	}
	if err := h.Store.Room(); err != nil { // a cut has to flush
		return damage, err
	}
	if err := h.Store.Integrity.CutOutDamage(ctx, cut); err != nil {
		return damage, err
	}
	h.Dir.logger.Warn("the damage was cut out; other replicas serve its ranges until they are rebuilt")
	err = h.Dir.CountIncident()
	if over := h.Dir.CheckLimit(); over != nil {
		h.Fatal(over)
	}
	return stays, err
}

// escalate restarts or stops the node for damage that can't be cut out, or returns why it does neither.
func (h *Healer) escalate(ctx context.Context, damage []integrity.Damage) (why error) {
	st := h.State()
	refuseReplacement := sync.OnceValue(func() error {
		if err := mayReplace(st, h.Self, h.faultOf); err != nil {
			return err
		}
		return h.others.ask(ctx, h.Dir.record.get().Peers)
	})
	for _, d := range damage {
		refusal := mayCutOut(st, h.Self, d)
		if refusal == nil && d.HasSystem {
			if refusal = refuseReplacement(); refusal == nil {
				h.Fatal(corrupt(d))
				return ErrRestart
			}
		}
		if d.Met && refusal != nil && !errors.Is(refusal, errNotYet) {
			h.Fatal(fmt.Errorf("%w: %w, because %w. No file was deleted", corrupt(d), errUnhealable, refusal))
		}
		why = cmp.Or(why, refusal)
	}
	return why
}

func (h *Healer) faultOf(id vnodes.HostID) string {
	if !h.Cluster.Alive(id) || h.Cluster.Unhealthy(id) {
		return isDown
	}
	return ""
}

func corrupt(d integrity.Damage) error {
	return fmt.Errorf("%w: %s: %w", storeapi.ErrCorrupt, d.File, d.Why)
}

// Vitals describes damage and healing for nodedb doctor.
func (h *Healer) Vitals() doctor.Damage {
	u, catalog := h.unhealed.Load(), h.Cluster.View().Catalog
	v := doctor.Damage{
		Files: u.files, Unhealed: u.why, Incidents: len(h.Dir.record.get().recent(h.Dir.now())),
		Fix: u.fix, GiveUp: h.Dir.repairCommand(true), ScrubOverdue: h.scrubber.overdue(),
	}
	v.SetAside, v.Repairs = keptFolders(h.Dir.aside())
	for _, s := range h.Store.Integrity.Loss().Spans {
		if t, ok := catalog.TableByStorage(s.Storage); ok {
			v.Rebuilding = append(v.Rebuilding, t.FullName())
		}
	}
	slices.Sort(v.Rebuilding)
	v.Rebuilding = slices.Compact(v.Rebuilding)
	return v
}
