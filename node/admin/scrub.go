package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/maintenance/healing"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// scrubOf names damage by its tables. Indexes are left out: they are built anew.
func scrubOf(so *storage.Scrubbed, st *metalog.State, self vnodes.HostID) (s api.Scrub, onlyCopy bool) {
	s = api.Scrub{Files: so.Files, Done: so.Done, Bytes: so.Bytes, Ended: true, Damaged: []api.DamagedFile{}}
	for _, d := range so.Damage {
		f := api.DamagedFile{File: d.File, Why: strings.TrimPrefix(d.Why.Error(), "pebble: file 000000: "), System: d.System, Ranges: []api.DamagedRange{}}
		for _, span := range d.Missing {
			if t, ok := st.Catalog.TableByStorage(span.Storage); ok {
				alone := healing.IsOnlyCopy(st, self, span)
				f.Ranges = append(f.Ranges, api.DamagedRange{
					Table: t.Keyspace + "." + t.Name, First: token(span.First), Last: token(span.Last),
					Share: (float64(span.Last) - float64(span.First)) / (1 << 64), OnlyCopy: alone,
				})
				onlyCopy = onlyCopy || alone
			}
		}
		s.Damaged = append(s.Damaged, f)
	}
	return s, onlyCopy
}

// scrub answers POST /v1/scrub by a line of JSON for each file, under the throttle of anti-entropy.
func (a *API) scrub(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/x-ndjson")
	control, enc := http.NewResponseController(w), json.NewEncoder(w)
	say := func(s api.Scrub) error {
		_ = control.SetWriteDeadline(time.Now().Add(lineTimeout)) // not every writer has deadlines
		return errors.Join(enc.Encode(s), control.Flush())
	}
	var so storage.Scrubbed
	err := a.Jobs.Do(r.Context(), "scrub", func(ctx context.Context) (err error) {
		so, err = a.Store.Integrity.Scrub(ctx, func(so *storage.Scrubbed, bytes int) error {
			if !a.Ready() {
				return ErrStarting
			}
			background.Progress(ctx, int64(so.Done), int64(so.Files), "files")
			return errors.Join(say(api.Scrub{Files: so.Files, Done: so.Done, Bytes: so.Bytes}), a.Repairer.Pace(ctx, bytes))
		})
		return err
	})
	if err == nil {
		s, _ := scrubOf(&so, a.Log.State(), a.Self)
		_ = say(s) // who has gone needs no answer
	} else {
		_ = say(api.Scrub{Files: so.Files, Done: so.Done, Bytes: so.Bytes, Error: err.Error()}) // likewise
	}
}

// KeyHostID is the system entry of a node's host id.
const KeyHostID = "node/host_id"

// ScrubOptions are the options of ScrubData.
type ScrubOptions struct {
	Data     string
	FS       disk.FS // disk.Real() by default
	Repair   bool    // cut the damage out
	Lose     bool    // also where no other node has a copy
	Progress func(api.Scrub)
	FailFast bool // stop at the first damage that no repair can cut out
}

// ScrubData checks the files of a stopped node. If repairing them fails, it returns its findings along with the error.
func ScrubData(ctx context.Context, o ScrubOptions) (s api.Scrub, err error) {
	defer func() {
		switch {
		case errors.Is(err, storage.ErrLocked):
			err = fmt.Errorf("a running node is using %s: stop it, or check it online with nodedb scrub HOST", o.Data)
		case errors.Is(err, storage.ErrCorrupt):
			err = fmt.Errorf("%w\n"+
				"This cannot be repaired: move %s away and start the node with --replace and its own address, or "+
				"restore a backup", err, o.Data)
		}
	}()
	e, err := storage.OpenToScrub(storage.Options{FS: o.FS, Dir: filepath.Join(o.Data, "store"), SalvageDir: filepath.Join(o.Data, "snapshots")})
	if err != nil {
		return s, err
	}
	defer func() { err = cmp.Or(err, e.Close()) }()
	st, err := metalog.Stored(e)
	if err != nil || st == nil {
		return s, cmp.Or(err, fmt.Errorf("%s has never been part of a cluster", o.Data))
	}
	var self vnodes.HostID
	id, err := e.GetSystem(KeyHostID)
	if copy(self[:], id); err != nil {
		return s, err
	}
	so, err := e.Integrity.Scrub(ctx, func(so *storage.Scrubbed, _ int) error {
		if n := len(so.Damage); o.FailFast && n > 0 && so.Damage[n-1].System {
			return fmt.Errorf("%w: %s: %w", storage.ErrCorrupt, so.Damage[n-1].File, so.Damage[n-1].Why)
		}
		if o.Progress != nil {
			o.Progress(api.Scrub{Files: so.Files, Done: so.Done, Bytes: so.Bytes})
		}
		return nil
	})
	if err != nil {
		return s, err
	}
	s, onlyCopy := scrubOf(&so, st, self)
	switch {
	case !o.Repair:
		return s, nil
	case onlyCopy && !o.Lose:
		return s, errors.New("nothing was removed, because no other node has the corrupt rows: restore a backup, or " +
			"discard them with --accept-data-loss")
	}
	err = e.Integrity.CutOutDamage(ctx, so.Damage)
	if err == nil && o.Lose { // also what a running node has cut out, and no replica can supply
		err = e.Integrity.AcceptLoss()
	}
	s.Repaired = err == nil && len(so.Damage) > 0
	return s, err
}
