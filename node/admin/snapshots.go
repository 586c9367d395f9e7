package admin

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/backup/snapshot"
	"github.com/nodedb/nodedb/query/server/httpapi"
	"github.com/nodedb/nodedb/query/wire"
)

func (a *API) listSnapshots(*http.Request) (api.Snapshots, error) {
	all, err := a.Snapshots.Shelf.List()
	return api.Snapshots{Snapshots: all}, err
}

func (a *API) takeSnapshot(r *http.Request) (*snapshot.Snapshot, error) {
	q := r.URL.Query()
	ttl, err := optionalDuration(q, "ttl")
	if err != nil {
		return nil, err
	}
	lease, err := optionalDuration(q, "lease")
	if err != nil {
		return nil, err
	}
	return a.Snapshots.TakeRequested(r.Context(), snapshot.Request{
		Name: r.PathValue("name"), TTL: ttl, Lease: lease, Tables: q["table"],
		Records: httpapi.IsOn(r, "bucket_records"), AllowLost: httpapi.IsOn(r, "allow_lost"),
	})
}

// optionalDuration returns 0 for a parameter that is not given.
func optionalDuration(q url.Values, name string) (time.Duration, error) {
	d, err := time.ParseDuration(cmp.Or(q.Get(name), "0"))
	if err != nil || d < 0 {
		return 0, wire.Errorf(wire.CodeInvalid, "%s: expected a duration such as 24h, got %q", name, q.Get(name))
	}
	return d, nil
}

func (a *API) renewSnapshot(r *http.Request) (httpapi.Health, error) {
	a.Snapshots.Shelf.Renew(r.PathValue("name"))
	return wellDone, nil
}

func (a *API) clearSnapshot(r *http.Request) (httpapi.Health, error) {
	a.releaseCut(r.PathValue("name"))
	for _, file := range r.URL.Query()["damaged"] {
		a.Store.Integrity.Suspect(file)
	}
	err := a.Snapshots.Shelf.Clear(r.PathValue("name"))
	if err == nil && httpapi.IsOn(r, "backed_up") {
		err = a.BackedUp(time.Now())
	}
	return wellDone, err
}

func (a *API) snapshotFile(w http.ResponseWriter, r *http.Request) {
	f, err := a.Snapshots.Shelf.Open(r.PathValue("name"), r.PathValue("file"))
	if err != nil {
		refuseOperator(w, err)
		return
	}
	defer func() { _ = f.Close() }()
	w.Header().Set("Content-Type", "application/octet-stream")
	if info, err := f.Stat(); err == nil { // with its length, a plain file goes to the socket without a copy
		w.Header().Set("Content-Length", fmt.Sprint(info.Size()))
	}
	if err := copyInSlices(r.Context(), w, f); err != nil {
		panic(http.ErrAbortHandler) // the client must see that the answer is cut short
	}
}
