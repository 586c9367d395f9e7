package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/maintenance/healing"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/integrity"
	"github.com/nodedb/nodedb/vnodes/storage/lostspan"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// KeyHostID is the system entry of a node's host id.
const KeyHostID = "node/host_id"

// TrialFolder has the hard links on which a scrub tries a repair. Tablespaces have a folder for snapshots too.
const TrialFolder = "snapshots" + string(filepath.Separator) + ".scrub"

// ErrDataLoss is in the error of a repair that requires ScrubOptions.Lose.
var ErrDataLoss = errors.New("nothing was removed, because the repair may lose writes that no other node has")

// ScrubOptions are the options of ScrubData.
type ScrubOptions struct {
	Data     string
	FS       disk.FS // disk.Real() by default
	Repair   bool    // cut the damage out
	Lose     bool    // also where no other node has a copy, and from the commit log and the system entries
	Progress func(api.Scrub)
	Found    func(api.Scrub) // gets the findings before anything is repaired
	KeyFlag  string          // ends the commands in its advice, if FS requires a key
	FailFast bool            // stop at the first damage to anything but rows
}

// ScrubData checks the files of a stopped node. If repairing them fails, it returns its findings along with the error.
func ScrubData(ctx context.Context, o ScrubOptions) (api.Scrub, error) {
	if o.FS == nil {
		o.FS = disk.Real()
	}
	s := &stoppedScrub{ScrubOptions: o, ctx: ctx, store: core.Options{
		FS: o.FS, Dir: filepath.Join(o.Data, "store"), SalvageDir: filepath.Join(o.Data, "snapshots"),
	}}
	run := s.withRescue
	if o.FailFast {
		run = s.onlyRows
	}
	err := run()
	if errors.Is(err, core.ErrLocked) {
		err = fmt.Errorf("a running node is using %s: stop it, or check it online with nodedb scrub HOST", o.Data)
	}
	if s.found.Repaired = o.Repair && err == nil && len(s.found.Damaged) > 0; s.found.Repaired {
		s.found.Advice = ""
	}
	return s.found, err
}

// stoppedScrub is one call of ScrubData.
type stoppedScrub struct {
	ScrubOptions
	ctx   context.Context
	store core.Options

	// The results of examine.
	state   *metalog.State
	self    vnodes.HostID
	found   api.Scrub
	loses   bool            // the repair requires Lose
	files   []string        // the damaged files of rows
	refetch []lostspan.Span // what a rescue loses of tables with other replicas
	recheck []row.StorageID // the tables of which it loses rows or Paxos state

	keepIn string // for integrity.KeepFile
}

func (s *stoppedScrub) onlyRows() (err error) {
	e, err := storage.OpenToScrub(s.store)
	if err != nil {
		return err
	}
	defer func() { err = cmp.Or(err, e.Close()) }()
	if err := s.examine(e, integrity.Rescued{}); err != nil || !s.Repair {
		return err
	}
	if s.loses && !s.Lose {
		return ErrDataLoss
	}
	return s.repair(e, integrity.Rescued{})
}

func (s *stoppedScrub) withRescue() error {
	err := storage.TryRescue(s.ctx, s.store, filepath.Join(s.Data, TrialFolder), s.examine)
	switch {
	case errors.Is(err, storeapi.ErrCorrupt):
		s.found.Advice = "This cannot be repaired: " + healing.StartOver(s.FS, s.Data)
		return fmt.Errorf("%w\n%s", trialError{err}, s.found.Advice)
	case err != nil:
		return trialError{err}
	case !s.Repair:
		return nil
	case s.loses && !s.Lose:
		return fmt.Errorf("%w\n%s", ErrDataLoss, s.found.Advice)
	}
	s.keepIn = filepath.Join(healing.AsideFolder, healing.RepairPrefix+time.Now().UTC().Format("20060102T150405.000Z"))
	_, err = storage.Rescue(s.ctx, s.store, storage.RescueOptions{KeepIn: s.keepIn, Finish: s.repair})
	dirs := []string{s.Data}
	for _, f := range s.found.Damaged { // some may be in tablespaces
		dirs = append(dirs, filepath.Dir(filepath.Dir(f.File)))
	}
	var kept []string
	for _, dir := range dirs {
		path := filepath.Join(dir, s.keepIn)
		if _, absent := s.FS.Stat(path); absent == nil && !slices.Contains(kept, path) {
			kept = append(kept, path)
		}
	}
	s.found.KeptIn = strings.Join(kept, ", ")
	return err
}

// inStore replaces the paths of the trial's links by those of their files.
func inStore(text string) string { return strings.ReplaceAll(text, TrialFolder, "store") }

type trialError struct{ error }

func (e trialError) Error() string { return inStore(e.error.Error()) }
func (e trialError) Unwrap() error { return e.error }

// examine verifies all files, and works out what a repair loses.
func (s *stoppedScrub) examine(e *storage.Engine, r integrity.Rescued) error {
	if err := s.readMetadata(e, r); err != nil {
		return err
	}
	so, err := e.Integrity.Scrub(s.ctx, func(so *integrity.Scrubbed, _ int) error {
		if n := len(so.Damage); s.FailFast && n > 0 && so.Damage[n-1].System {
			return fmt.Errorf("%w: %s: %w", storeapi.ErrCorrupt, so.Damage[n-1].File, so.Damage[n-1].Why)
		}
		if s.Progress != nil {
			s.Progress(api.Scrub{Files: so.Files, Done: so.Done, Bytes: so.Bytes})
		}
		return nil
	})
	s.found, s.loses = scrubOf(&so, s.state, s.self)
	s.found.Rebuilding = rangesOf(e.Integrity.Loss().Spans, s.state, s.self)
	for _, d := range so.Damage {
		s.files = append(s.files, d.File)
	}
	for _, f := range r.Files {
		s.found.Damaged = append(s.found.Damaged, s.account(e, f, r.NoCopy))
	}
	for i, f := range s.found.Damaged {
		s.found.Damaged[i].File, s.found.Damaged[i].Why = inStore(f.File), inStore(f.Why)
	}
	if s.found.Ended, s.found.Advice = err == nil, s.advice(); err == nil && s.Found != nil {
		s.Found(s.found)
	}
	return err
}

func (s *stoppedScrub) advice() string {
	command := healing.RepairCommand(s.Data, s.loses) + s.KeyFlag
	switch {
	case len(s.found.Damaged) == 0:
		return ""
	case !s.loses:
		return "To repair this, run: " + command
	case healing.Replaceable(s.state, s.self):
		return "If the other nodes are sound, start this node with disk_failure_policy: heal, and it replaces itself. " +
			"Otherwise give up only the damaged writes with: " + command
	}
	return "Restore a backup into a new cluster, or give up only the damaged writes with: " + command
}

// readMetadata refuses metadata that damage has outdated, because a node would delete or misread rows by it.
func (s *stoppedScrub) readMetadata(e *storage.Engine, r integrity.Rescued) error {
	id, err := e.GetSystem(KeyHostID)
	if copy(s.self[:], id); err != nil {
		return err
	}
	s.state, err = metalog.Stored(e)
	if !r.NoCopy {
		if err == nil && s.state == nil {
			err = fmt.Errorf("%s has never been part of a cluster", s.Data)
		}
		return err
	}
	lost := fmt.Errorf("%w: the schema or the host id in %s is damaged, and has no sound copy", storeapi.ErrCorrupt, s.Data)
	if err != nil || s.state == nil || id == nil {
		return errors.Join(lost, err)
	}
	for _, t := range s.state.Catalog.Stored() {
		if t.Series != nil && s.state.Catalog.Lists(t) && !e.IsSeries(t.Storage) {
			return lost
		}
	}
	unknown, err := e.Integrity.StoresAbove(s.state.Catalog.Highest)
	if unknown && len(s.state.Members) == 1 { // otherwise the other members have the missing schema changes
		return lost
	}
	return err
}

// account describes what is lost with a rescued file, and notes what the repair has to do about it.
func (s *stoppedScrub) account(e *storage.Engine, f integrity.RescuedFile, noCopy bool) api.DamagedFile {
	var spans []lostspan.Span
	var paxos, logged []string
	for _, t := range s.state.Catalog.Stored() {
		lost, votes := e.Integrity.LostSpans(f, t.Storage), f.LostEntries(storeapi.TableEntry(t.Storage, ""))
		if votes {
			paxos = append(paxos, t.FullName())
		}
		if t.Log != nil && len(lost) > 0 {
			logged = append(logged, t.FullName())
		}
		if !t.Options.Memory && (votes || len(lost) > 0) {
			spans, s.recheck = append(spans, lost...), append(s.recheck, t.Storage)
		}
	}
	d := api.DamagedFile{File: f.File, Why: whyOf(f.Why), System: f.LostEntries(""), Ranges: rangesOf(spans, s.state, s.self)}
	s.refetch = append(s.refetch, slices.DeleteFunc(spans, func(lost lostspan.Span) bool {
		return healing.IsOnlyCopy(s.state, s.self, lost)
	})...)
	s.loses = s.loses || len(f.Lost) > 0
	add := func(lost bool, what string) {
		if lost {
			d.Losses = append(d.Losses, what)
		}
	}
	add(paxos != nil, "Paxos state of "+api.ListNames(paxos)+": a transaction that was committing may be lost, or applied in part")
	add(paxos != nil && len(s.state.Members) > 2, "this node's Paxos votes: with three or more replicas, a lightweight "+
		"transaction that has not reached all of them may be lost, and one that has timed out may still take effect")
	add(logged != nil, "changes of "+api.ListNames(logged)+" that consumers may have received: start those again from a snapshot")
	add(f.LostEntries("outbox/"), "changes that had not reached their change log yet")
	add(f.LostEntries("batch/"), "the batch log: an unfinished logged batch may stay applied in part")
	add(f.LostEntries("withheld/"), "rows that were salvaged from earlier damage, if their rebuild is unfinished")
	add(noCopy && d.System, "the latest changes of the schema, the roles and this node's own records, which have no sound copy")
	return d
}

// repair cuts out the damaged rows. It also cuts out the ranges in which a rescue has lost rows, so that they are not
// served before the other replicas have supplied them.
func (s *stoppedScrub) repair(e *storage.Engine, r integrity.Rescued) error {
	for _, path := range s.files {
		e.Integrity.Suspect(path)
	}
	damage, err := e.Integrity.Examine(s.ctx)
	if err != nil {
		return err
	}
	var paths []string
	for _, d := range damage {
		if paths = append(paths, d.File); s.Lose {
			err = errors.Join(err, integrity.KeepFile(s.FS, d.File, s.keepIn))
		}
	}
	for _, f := range r.Files {
		paths = append(paths, f.File)
	}
	for _, path := range paths {
		if !slices.ContainsFunc(s.found.Damaged, func(f api.DamagedFile) bool { return filepath.Base(f.File) == filepath.Base(path) }) {
			return fmt.Errorf("%s was damaged during the scrub: check the disk, and run the scrub again", path)
		}
	}
	err = errors.Join(err, s.skipLostColumns(e, r))
	if len(s.refetch) > 0 {
		damage = append(damage, integrity.Damage{Spans: s.refetch})
	}
	if err == nil {
		err = e.Integrity.CutOutDamage(s.ctx, damage)
	}
	if err != nil || !s.Lose {
		return err
	}
	// This also accepts what a running node has cut out, and no replica can supply.
	return errors.Join(e.Integrity.AcceptLoss(), e.Integrity.RequireRecheck(s.recheck...))
}

// skipLostColumns provides for schema changes that are lost, and that no other member has.
func (s *stoppedScrub) skipLostColumns(e *storage.Engine, r integrity.Rescued) error {
	lostChanges := func(f integrity.RescuedFile) bool { return f.LostEntries("metalog/entry/") }
	if !r.NoCopy || len(s.state.Members) > 1 || !slices.ContainsFunc(r.Files, lostChanges) {
		return nil
	}
	key, value, err := metalog.SkipColumnIDs(s.state)
	if err != nil {
		return err
	}
	return e.PutSystem(storeapi.Pair{Key: key, Value: value})
}
