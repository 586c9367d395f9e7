package admin

import (
	"context"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

const restoreJob = "restore"

// routeJobs has the routes that are maintenance, by their IDs, and the jobs that they are scheduled as.
var routeJobs = map[string]string{
	"snapshotFile": "backup", "logBatches": "backup",
	"restore": restoreJob, "hiddenRows": restoreJob,
	"replica": "verify", "replicaRows": "verify",
	"repair": "repair", "compact": "manual_compaction",
}

func (a *API) asJob(job string, handler http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		handler(w, r.WithContext(a.Jobs.Scheduler().ForJob(r.Context(), job)))
	}
}

// sentPerMicrosecond estimates the CPU time of sending, which is mixed with waits for the client.
const sentPerMicrosecond = 2 << 10

var (
	// A file is sent in pieces of quietPiece bytes, or of hurriedPiece beside requests.
	quietPiece   = 8 * hurriedPiece
	hurriedPiece = sizes.Vary[int64]("admin.hurriedPiece", 128<<10, 128)
)

// copyInSlices is io.Copy under the scheduler.
func copyInSlices(ctx context.Context, to io.Writer, from io.Reader) (err error) {
	var work sched.Estimate
	for flow := sched.From(ctx); err == nil; {
		size := quietPiece
		if flow.Scheduler().Hurried() {
			size = hurriedPiece
		}
		size, err = io.CopyN(to, from, size)
		flow.Disk(ctx, int(size))
		work.Add(ctx, time.Duration(size/sentPerMicrosecond)*time.Microsecond)
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}
