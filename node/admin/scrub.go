package admin

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/maintenance/healing"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/storage/integrity"
	"github.com/nodedb/nodedb/vnodes/storage/lostspan"
)

// scrubOf names damage by its tables. Indexes are left out: they are built anew.
func scrubOf(so *integrity.Scrubbed, st *metalog.State, self vnodes.HostID) (s api.Scrub, onlyCopy bool) {
	s = api.Scrub{Files: so.Files, Done: so.Done, Bytes: so.Bytes, Ended: true, Damaged: []api.DamagedFile{}}
	for _, d := range so.Damage {
		f := api.DamagedFile{File: d.File, Why: whyOf(d.Why.Error()), System: d.System, Ranges: rangesOf(d.Missing, st, self)}
		onlyCopy = onlyCopy || slices.ContainsFunc(f.Ranges, func(r api.DamagedRange) bool { return r.OnlyCopy })
		s.Damaged = append(s.Damaged, f)
	}
	return s, onlyCopy
}

func whyOf(text string) string { return strings.TrimPrefix(text, "pebble: file 000000: ") }

func rangesOf(spans []lostspan.Span, st *metalog.State, self vnodes.HostID) []api.DamagedRange {
	ranges := []api.DamagedRange{}
	for _, span := range spans {
		if t, ok := st.Catalog.TableByStorage(span.Storage); ok {
			ranges = append(ranges, api.DamagedRange{
				Table: t.Keyspace + "." + t.Name, First: token(span.First), Last: token(span.Last),
				Share: (float64(span.Last) - float64(span.First)) / (1 << 64), OnlyCopy: healing.IsOnlyCopy(st, self, span),
			})
		}
	}
	return ranges
}

// scrub answers POST /v1/scrub by a line of JSON for each file, under the throttle of anti-entropy.
func (a *API) scrub(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/x-ndjson")
	control, enc := http.NewResponseController(w), json.NewEncoder(w)
	say := func(s api.Scrub) error {
		_ = control.SetWriteDeadline(time.Now().Add(lineTimeout)) // not every writer has deadlines
		return errors.Join(enc.Encode(s), control.Flush())
	}
	var so integrity.Scrubbed
	err := a.Jobs.Do(r.Context(), "scrub", func(ctx context.Context) (err error) {
		so, err = a.Store.Integrity.Scrub(ctx, func(so *integrity.Scrubbed, bytes int) error {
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
