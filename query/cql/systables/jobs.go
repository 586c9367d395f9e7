package systables

import (
	"time"

	"github.com/nodedb/nodedb/vnodes/base/background"
)

// jobSource is a Source that fills system_views.jobs.
type jobSource interface{ Jobs() []background.Status }

// redactedJobs is the source of system_views.jobs for roles that are not superusers.
type redactedJobs struct{ Source }

// WithoutJobErrors returns a source of system_views.jobs that hides the texts of errors. They may quote keys and values
// of any table.
func WithoutJobErrors(src Source) Source { return redactedJobs{src} }

func (r redactedJobs) Jobs() []background.Status {
	all := jobsOf(r.Source)
	for i := range all {
		if all[i].LastError != "" {
			all[i].LastError = "<REDACTED>"
		}
	}
	return all
}

func jobsOf(src Source) []background.Status {
	if host, ok := src.(jobSource); ok {
		return host.Jobs()
	}
	return nil
}

func jobRows(e *emitter) error {
	timestamp := func(t time.Time) []byte {
		if t.IsZero() {
			return nil
		}
		return bigint(t.UnixMilli())
	}
	for _, j := range jobsOf(e.src) {
		f := fields{
			"name": text(j.Name), "state": text(j.State), "runs": bigint(j.Runs), "failures": bigint(j.Failures),
			"last_run": timestamp(j.LastRun), "last_error_at": timestamp(j.LastErrorAt),
		}
		if j.Unit != "" {
			f["done"], f["total"], f["unit"] = bigint(j.Done), bigint(j.Total), text(j.Unit)
		}
		if j.LastError != "" {
			f["last_error"] = text(j.LastError)
		}
		if err := e.row(f); err != nil {
			return err
		}
	}
	return nil
}
