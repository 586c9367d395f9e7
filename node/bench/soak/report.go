package soak

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
)

const (
	// maxGrowth is by how much the last quarter may exceed the second. The first quarter fills tables and caches.
	maxGrowth = 0.2
	// maxSkipped is the part of the operations on filled tables that may be skipped.
	maxSkipped = 0.25
	quarters   = 4
	mib        = 1 << 20
)

// A plot shows the sum of one value of the samples, divided by the sum of another.
type plot struct {
	name, unit string
	value, per string
	scale      float64
}

var plots = []plot{
	{"disk", "MiB", "disk_bytes", "samples", 1.0 / mib},
	{"commit log", "MiB", "commit_log_bytes", "samples", 1.0 / mib},
	{"files", "", "files", "samples", 1},
	{"backups", "MiB", "backup_bytes", "samples", 1.0 / mib},
	{"resident memory", "MiB", "process_resident_memory_bytes", "samples", 1.0 / mib},
	{"goroutines", "", "go_goroutines", "samples", 1},
	{"open files", "", "process_open_fds", "samples", 1},
	{"metadata", "KiB", "nodedb_metadata_bytes", "samples", 1.0 / 1024},
	{"CPU per request", "ms", cpuSeconds, "requests", 1000},
}

// unjudgedPlots vary too much with the timing of faults for a comparison of two quarters.
var unjudgedPlots = []plot{
	{"newest damaged store", "MiB", "set_aside_bytes", "samples", 1.0 / mib},
	{"requests per second", "", "requests", "seconds", 1},
	{"log bytes per second", "", "log_bytes", "seconds", 1},
	{"p99 of requests", "ms", p99, "samples", 1},
	amplification,
	{"compaction debt", "MiB", "nodedb_storage_compaction_debt_bytes", "samples", 1.0 / mib},
	{"oldest repair", "s", repairAge, "samples", 1},
	{"rows that wait for purging", "", "nodedb_purge_waiting_rows", "samples", 1},
}

var amplification = plot{"write amplification", "", diskWrites, valueBytes, 1}

// activities is the work that must have happened for a run to mean anything.
var activities = []struct{ name, counter string }{
	{"checks of tables", "checks"},
	{"repair sessions", "nodedb_anti_entropy_agreed_total"},
	{"purged bytes", "nodedb_purge_freed_bytes_total"},
	{"purged Paxos states", "nodedb_coordinator_rounds_forgotten_total"},
	{"reads of blob files", "nodedb_storage_blob_reads_total"},
	{"scrubbed bytes", "nodedb_scrub_bytes_total"},
	{"streamed bytes", "nodedb_stream_received_bytes_total"},
	{"backups", "backups"},
	{"healings", "healings"},
}

// sums adds up the values of samples.
type sums map[string]float64

func (s sums) add(values map[string]float64) sums {
	if s == nil {
		s = sums{}
	}
	for name, value := range values {
		s[name] += value
	}
	return s
}

func (p plot) of(s sums) float64 {
	if s[p.per] == 0 {
		return 0
	}
	return p.scale * s[p.value] / s[p.per]
}

// Report is the result of a run.
type Report struct {
	Passed         bool       `json:"passed"`
	Error          string     `json:"error,omitempty"`
	Seed           int64      `json:"seed"`
	Seconds        float64    `json:"seconds"`
	Cycles         int        `json:"cycles"` // of faults, completed
	Requests       int64      `json:"requests"`
	FailedAttempts int64      `json:"failed_attempts"` // each was repeated
	FillBytes      int64      `json:"fill_bytes,omitempty"`
	PeakOperations float64    `json:"peak_operations_per_second,omitempty"` // on the filled tables; the load is half
	Operations     int64      `json:"operations,omitempty"`
	Skipped        int64      `json:"skipped_operations,omitempty"` // because the cluster was too far behind
	P99            float64    `json:"p99_ms"`
	Amplification  float64    `json:"write_amplification"`
	Recoveries     []Recovery `json:"recoveries"`
	Restored       bool       `json:"backup_restored"`
	Activities     []Activity `json:"activities"`
	Growth         []Growth   `json:"growth,omitempty"` // only of a complete run of at least four cycles
	Output         string     `json:"output"`
	KeptData       string     `json:"kept_data,omitempty"` // the nodes' directories, after a failure

	judgedFrom time.Duration
}

// Activity is how much of some work was done.
type Activity struct {
	Name  string  `json:"name"`
	Count float64 `json:"count"`
}

// Growth compares the averages of one plot.
type Growth struct {
	Name   string  `json:"name"`
	Unit   string  `json:"unit,omitempty"`
	Second float64 `json:"second_quarter"`
	Last   float64 `json:"last_quarter"`
	Passed bool    `json:"passed"`
}

func (g Growth) change() string {
	if g.Second == 0 {
		return "not measured"
	}
	return fmt.Sprintf("%+.0f%%", 100*(g.Last/g.Second-1))
}

// count fills in the activities, and returns an error for each that never happened.
func (r *Report) count(byQuarter [quarters]sums) (missing error) {
	var total sums
	for _, q := range byQuarter {
		total = total.add(q)
	}
	r.Amplification = amplification.of(total)
	for _, a := range activities {
		r.Activities = append(r.Activities, Activity{a.name, total[a.counter]})
		if total[a.counter] == 0 {
			missing = errors.Join(missing, fmt.Errorf("there were no %s", a.name))
		}
	}
	return missing
}

// keptUp returns an error if the cluster has served too little of its load for the run to mean anything.
func (r *Report) keptUp() error {
	if scheduled := r.Operations + r.Skipped; float64(r.Skipped) > maxSkipped*float64(scheduled) {
		return fmt.Errorf("%d of %d operations were skipped, because the cluster was too far behind", r.Skipped, scheduled)
	}
	return nil
}

// judge fills in the growth. It returns an error for each plot that has grown, and each activity that has stopped.
func (r *Report) judge(byQuarter [quarters]sums) (failed error) {
	second, last := byQuarter[1], byQuarter[quarters-1]
	for _, p := range plots {
		g := Growth{Name: p.name, Unit: p.unit, Second: p.of(second), Last: p.of(last)}
		if g.Passed = g.Last <= (1+maxGrowth)*g.Second; !g.Passed {
			failed = errors.Join(failed, fmt.Errorf("%s: %s from the second quarter to the last", p.name, g.change()))
		}
		r.Growth = append(r.Growth, g)
	}
	for _, a := range activities {
		if last[a.counter] == 0 {
			failed = errors.Join(failed, fmt.Errorf("there were no %s in the last quarter", a.name))
		}
	}
	return failed
}

// Print writes the report as text, without its Error.
func (r *Report) Print(out io.Writer) error {
	var b strings.Builder
	fmt.Fprintf(&b, "Ran for %s with --seed %d.\n\n", time.Duration(r.Seconds)*time.Second, r.Seed)
	if r.PeakOperations > 0 {
		fmt.Fprintf(&b, "Each node had %s of rows. The cluster could serve %.0f operations a second on them, and got half of that.\n",
			humanize.IBytes(uint64(r.FillBytes)), r.PeakOperations)
		fmt.Fprintf(&b, "It ran %d operations; %d were skipped, because it was over %s behind.\n\n", r.Operations, r.Skipped, maxLate)
	}
	counts := []Activity{
		{"cycles of faults", float64(r.Cycles)}, {"requests", float64(r.Requests)},
		{"failed attempts", float64(r.FailedAttempts)},
	}
	for _, a := range append(counts, r.Activities...) {
		fmt.Fprintf(&b, "%-22s %14.0f\n", a.Name, a.Count)
	}
	fmt.Fprintf(&b, "%-22s %14.1f\n%-22s %14.1f\n", "p99 of requests, ms", r.P99, amplification.name, r.Amplification)
	printRecoveries(&b, r.Recoveries)
	if len(r.Growth) == 0 {
		fmt.Fprintf(&b, "\nGrowth was not judged: that requires a complete run of %.0f minutes or more.\n",
			r.judgedFrom.Minutes())
	} else {
		fmt.Fprintf(&b, "\n%-22s %14s %14s %14s\n", "", "second quarter", "last quarter", "change")
	}
	for _, g := range r.Growth {
		fmt.Fprintf(&b, "%-22s %14.1f %14.1f %14s\n", label(g.Name, g.Unit), g.Second, g.Last, g.change())
	}
	b.WriteString("\n")
	if r.Restored {
		b.WriteString("No acknowledged write was lost, no deleted row returned, and the last backup was restored.\n")
	}
	fmt.Fprintf(&b, "Plots, samples and events are in %s.\n", r.Output)
	if r.KeptData != "" {
		fmt.Fprintf(&b, "The nodes' data and logs were kept in %s.\n", r.KeptData)
	}
	if r.Passed {
		b.WriteString("The soak test passed.\n")
	}
	_, err := io.WriteString(out, b.String())
	return err
}

func label(name, unit string) string { return strings.TrimSuffix(name+", "+unit, ", ") }
