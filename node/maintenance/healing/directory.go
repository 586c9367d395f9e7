package healing

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"
	"uuid"

	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

const (
	// surveyPause is the wait between two looks at a cluster in which a replacement is not safe yet.
	surveyPause = time.Second
	// repeatWarning is how often the log repeats what a damaged node waits for.
	repeatWarning = time.Minute
)

var (
	// ErrRestart is in the error of a node that has stopped in order to heal its store. Its next start does that.
	ErrRestart = errors.New("the node must restart to heal its store")
	// errUnhealable is in the error of a node that has stopped because it needs an operator.
	errUnhealable = errors.New("the node cannot heal this by itself")
)

// Directory is a node's data directory, as far as healing needs it without a store. It is safe for concurrent use.
type Directory struct {
	config *config.Config
	logger *slog.Logger
	now    func() time.Time
	record recordFile
	wake   chan struct{} // wakes the Healer; capacity 1
}

// OpenDirectory reads the record of a data directory, which need not exist. fs is without encryption and tablespaces.
func OpenDirectory(fs disk.FS, c *config.Config, now func() time.Time, logger *slog.Logger) *Directory {
	d := &Directory{config: c, logger: logger, now: now, record: recordFile{fs: fs, dir: c.Data}, wake: make(chan struct{}, 1)}
	if err := d.record.load(); err != nil {
		logger.Warn("a file cannot be read, and will be written again; no data is lost", "file", d.record.path(), "why", err)
	}
	return d
}

// MembersChanged has the Healer record the members and their addresses again. It does not block.
func (d *Directory) MembersChanged() { background.Signal(d.wake) }

// Peers returns the storage addresses of some other members, as they were last recorded.
func (d *Directory) Peers() []string { return d.record.get().Peers }

// Heals reports whether the settings let the node heal damage.
func (d *Directory) Heals() bool { return d.config.DiskFailurePolicy != "stop" }

// CheckLimit returns an error if repeated damage has taken the node out of service.
func (d *Directory) CheckLimit() error {
	r, limit := d.record.get(), d.config.DiskFailureLimit
	if !d.Heals() || limit == 0 || r.weight(d.now()) <= limit {
		return nil
	}
	return fmt.Errorf("the node is out of service, because its disk has damaged files %d times within a week: replace "+
		"the disk, and start the node with --replace and its own address; or raise disk_failure_limit above %d",
		len(r.recent(d.now())), r.weight(d.now()))
}

// CountIncident records that damage is healed in place.
func (d *Directory) CountIncident() error {
	return d.record.update(func(r *record) { r.Incidents = append(r.recent(d.now()), incident{Time: d.now()}) })
}

// Stopping takes the reason for which a node stops or fails to start. If the next start may heal it, the result is an
// ErrRestart.
func (d *Directory) Stopping(why error) error {
	if !errors.Is(why, storeapi.ErrCorrupt) || errors.Is(why, errUnhealable) || !d.Heals() || len(d.record.get().Peers) == 0 {
		return why
	}
	if err := d.record.update(func(r *record) { r.Damaged = true }); err != nil {
		return errors.Join(why, err)
	}
	return fmt.Errorf("%w: %w", ErrRestart, why)
}

// Damaged reports whether the last process ended with ErrRestart.
func (d *Directory) Damaged() bool { return d.Heals() && d.record.get().Damaged }

// Checked ends Damaged.
func (d *Directory) Checked() error { return d.record.update(func(r *record) { r.Damaged = false }) }

// Settings returns the settings to start with. After Replace, they make the new store take the place of the old one.
func (d *Directory) Settings() *config.Config {
	r := d.record.get()
	if !r.Replacing {
		return d.config
	}
	c := *d.config
	c.Replace, c.Join, c.Rebalance = r.Host, slices.Concat(c.Join, r.Peers), "auto"
	c.HoldUpgrade = true // the old store may have had the only record of a hold, and a finished upgrade can't be undone
	return &c
}

// Replace waits until the other members make it safe to give up the store, and sets the store aside. t is a transport
// that belongs to no cluster, and seeds resolves the join list. If the store is the only copy of anything, it stays, and
// the error says what to do.
func (d *Directory) Replace(ctx context.Context, t rpc.Transport, seeds func() []string) error {
	r := d.record.get()
	id, err := uuid.Parse(r.Host)
	if err != nil {
		return fmt.Errorf("%w, because %s has no valid host id", errUnhealable, d.record.path())
	}
	var warned time.Time
	var reason string
	others := safetySurvey{transport: t, self: vnodes.HostID(id)}
	for {
		err := others.ask(ctx, slices.Concat(r.Peers, seeds()))
		if err == nil {
			return d.setAside()
		}
		if !errors.Is(err, errNotYet) {
			return fmt.Errorf("%w, because %w; no file was deleted", errUnhealable, err)
		}
		if time.Since(warned) >= repeatWarning || err.Error() != reason {
			warned, reason = time.Now(), err.Error()
			d.logger.Warn("the store is damaged, and the node will replace itself as soon as that is safe", "why", err,
				"if_this_lasts", d.waitAdvice())
		}
		if stopped := clock.Sleep(ctx, surveyPause); stopped != nil {
			return errors.Join(err, stopped)
		}
	}
}

// aside returns the paths of the stores that were set aside.
func (d *Directory) aside() (paths []string) {
	for _, name := range d.asideNames() {
		paths = append(paths, d.pathOf(asideStore{Name: name}))
	}
	return paths
}
