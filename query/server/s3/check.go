package s3

import (
	"encoding/json"
	"errors"
	"net/http"
	"time"

	"github.com/nodedb/nodedb/query/objectstore"
	"github.com/nodedb/nodedb/query/server/httpapi"
	"github.com/nodedb/nodedb/query/wire"
)

// maxReported bounds the damaged objects that a check names.
const maxReported = 1000

// CheckRoute is the route of the HTTP port that checks a bucket. It works also while the S3 port is closed.
func CheckRoute(store *objectstore.Store) httpapi.Extra {
	route := httpapi.Route{
		Method: http.MethodGet, Path: "/v1/check-bucket/{keyspace}/{table}", ID: "checkBucket",
		Summary: "Verify that every object of an S3 bucket has all its chunks",
		Description: "The path names the bucket's main table. Streams the progress as lines of JSON; the last line has " +
			"ended=true and lists the damaged objects. Disconnecting cancels the check.",
		Line: objectstore.BucketCheck{},
	}
	return httpapi.Extra{Route: route, Handler: func(w http.ResponseWriter, r *http.Request) {
		keyspace, table := r.PathValue("keyspace"), r.PathValue("table")
		b, err := store.Open(keyspace, table)
		if err != nil {
			httpapi.Refuse(w, wire.Errorf(wire.CodeInvalid, "%v: %s.%s is not the table of a bucket", err, keyspace, table))
			return
		}
		streamCheck(w, r, b)
	}}
}

func streamCheck(w http.ResponseWriter, r *http.Request, b *objectstore.Bucket) {
	w.Header().Set("Content-Type", "application/x-ndjson")
	control, lines := http.NewResponseController(w), json.NewEncoder(w)
	var state objectstore.BucketCheck
	var listed []objectstore.DamagedObject
	var told time.Time
	tell := func() error {
		if !state.Ended && time.Since(told) < time.Second {
			return nil
		}
		told = time.Now()
		_ = control.SetWriteDeadline(told.Add(stallTimeout)) // it fails only if the connection is closed
		return errors.Join(lines.Encode(state), control.Flush())
	}
	err := b.Check(r.Context(), func(key string, damage error) error {
		if state.Objects++; damage != nil {
			if state.Damaged++; len(listed) < maxReported {
				listed = append(listed, objectstore.DamagedObject{Key: key, Why: damage.Error()})
			}
		}
		return tell()
	}, func(bytes int) error {
		state.Bytes += int64(bytes)
		return tell()
	})
	if state.Ended, state.Listed = true, listed; err != nil {
		state.Error = err.Error()
	}
	_ = tell() // a client that has gone needs no answer
}
