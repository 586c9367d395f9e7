package api

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/cheggaaa/pb/v3"
	"github.com/dustin/go-humanize"
	"github.com/jedib0t/go-pretty/v6/table"

	"github.com/nodedb/nodedb/vnodes/base/tty"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// RepairStatus is what `nodedb repair status --json` and /v1/repair print.
type RepairStatus struct {
	Now     time.Time     `json:"now"`
	Target  string        `json:"anti_entropy_target"`
	Ranges  []RepairRange `json:"ranges"`
	Unheard []string      `json:"unheard,omitempty"` // nodes that did not answer, and why: their records are missing

	FullNames schema.FullNames `json:"full_names,omitempty" doc:"the tables' names for people, where they differ from KEYSPACE.TABLE"`
}

// RepairRange is what anti-entropy knows of one range of one table.
type RepairRange struct {
	Keyspace      string     `json:"keyspace"`
	Table         string     `json:"table"`
	Start         string     `json:"range_start"` // the tokens (start, end]; empty if they would reveal keys
	End           string     `json:"range_end"`
	Agreed        *time.Time `json:"agreed_at"` // all that any replica held then was on all; null: never
	Compared      *time.Time `json:"compared_at"`
	Problem       string     `json:"problem,omitempty"` // why the last comparison ended without agreement
	Rows          uint64     `json:"rows_differed"`     // in the last comparison
	Partitions    uint64     `json:"partitions_differed"`
	Sent          uint64     `json:"bytes_sent"`
	Received      uint64     `json:"bytes_received"`
	TotalRows     uint64     `json:"total_rows_differed"` // in all
	TotalSent     uint64     `json:"total_bytes_sent"`
	TotalReceived uint64     `json:"total_bytes_received"`
	// The cost of the last comparison to the node that drove it, which forgets it when it stops.
	Read    *time.Time `json:"read_at"` // the last one that read the range; null: no cost is known
	Scanned uint64     `json:"bytes_read"`
	Seconds float64    `json:"seconds"`

	Internal bool `json:"internal,omitempty" doc:"nodedb keeps the table for itself, such as a change log or an index"`
}

// RepairProgress is a line of what POST /v1/repair answers; the last has Ended, and Differences of a verification.
type RepairProgress struct {
	Ended       bool               `json:"ended"`
	Ranges      int                `json:"ranges"`
	Done        int                `json:"ranges_done"`
	Rows        uint64             `json:"rows_differed"` // rows and partition headers, counted for each replica that differed
	Partitions  uint64             `json:"partitions_differed"`
	Fetched     uint64             `json:"rows_fetched"`
	Pushed      uint64             `json:"rows_pushed"`
	Sent        uint64             `json:"bytes_sent"`
	Received    uint64             `json:"bytes_received"`
	Differences []RepairDifference `json:"differences,omitempty"` // the first 1,000
	Problems    []string           `json:"problems,omitempty"`
	Entries     *RepairEntries     `json:"entries,omitempty"` // of a view or an index
}

// Differs reports whether the repair found a difference that can change the result of a query.
func (p *RepairProgress) Differs() bool {
	return p.Rows > 0 || p.Entries != nil && p.Entries.Missing > 0
}

// RepairEntries is what the nodes found when they compared the entries of a view or an index with the base table's
// rows.
type RepairEntries struct {
	Checked uint64      `json:"checked"`
	Missing uint64      `json:"missing"`
	Stale   uint64      `json:"stale"`          // left by updates and deletes; they change no answer
	Rows    []RepairRow `json:"rows,omitempty"` // of the first 1,000 that are missing
}

// RepairRow is a row of a table on one node, or one that a global index lacks.
type RepairRow struct {
	Index      string `json:"index,omitempty"` // of a global index, in the place of Node
	Node       string `json:"node"`
	Partition  string `json:"partition"`
	Clustering string `json:"clustering"`
}

// RepairDifference is one place where two replicas are not the same.
type RepairDifference struct {
	Node       string `json:"node"`    // address of the replica that differs
	Against    string `json:"against"` // from this one
	Partition  string `json:"partition"`
	Clustering string `json:"clustering"` // "": the partition's deletions and static columns, or a table without clustering columns
	What       string `json:"what"`       // missing, extra or different, seen from Against
}

// PrintRepairStatus writes a table of tables, or of all ranges. Without all, it leaves out the internal tables that have no
// problem of their own.
func PrintRepairStatus(w io.Writer, s *RepairStatus, ranges, all bool) {
	stored := len(s.Ranges)
	if !all {
		s = s.withoutInternal()
	}
	t := table.NewWriter()
	t.SetOutputMirror(w)
	t.SetStyle(table.StyleLight)
	if ranges {
		t.AppendHeader(table.Row{"table", "range", "last repaired",
			"last compared", "rows differed", "bytes", "bytes read", "took", "last read", "problem"})
		for _, r := range s.Ranges {
			scanned, took, read := "", "", ""
			if r.Read != nil {
				scanned, took, read = humanize.IBytes(r.Scanned), time.Duration(r.Seconds*float64(time.Second)).Round(100*time.Microsecond).String(), ago(s.Now, r.Read)
			}
			t.AppendRow(table.Row{s.FullNames.Of(r.Keyspace + "." + r.Table),
				"(" + r.Start + ", " + r.End + "]", ago(s.Now, r.Agreed), ago(s.Now, r.Compared), r.Rows,
				humanize.IBytes(r.Sent + r.Received), scanned, took, read, r.Problem})
		}
	} else {
		t.AppendHeader(table.Row{"table", "ranges", "last repaired", "never repaired", "rows differed", "bytes", "problem"})
		for _, sum := range tablesOf(s) {
			t.AppendRow(table.Row{sum.name, sum.ranges, ago(s.Now, sum.oldest), sum.never, sum.rows, humanize.IBytes(sum.bytes), sum.problem})
		}
	}
	t.Render()
	_, _ = fmt.Fprintf(w, "Every range is repaired about once every %s. Rows and bytes are %s.\n",
		s.Target, map[bool]string{true: "from the last comparison", false: "totals of all comparisons"}[ranges])
	if len(s.Ranges) < stored {
		_, _ = fmt.Fprintln(w, "Internal tables without a problem of their own are not listed; --all lists them.")
	}
	for _, u := range s.Unheard {
		_, _ = fmt.Fprintln(w, "No response from", u)
	}
}

// withoutInternal returns a copy that has only those internal tables with a problem that no other table shows.
func (s RepairStatus) withoutInternal() *RepairStatus {
	shown, troubled := map[string]bool{"": true}, map[[2]string]bool{}
	for _, r := range s.Ranges {
		shown[r.Problem] = shown[r.Problem] || !r.Internal
	}
	for _, r := range s.Ranges {
		if !shown[r.Problem] {
			troubled[[2]string{r.Keyspace, r.Table}] = true
		}
	}
	s.Ranges = slices.DeleteFunc(slices.Clone(s.Ranges), func(r RepairRange) bool {
		return r.Internal && !troubled[[2]string{r.Keyspace, r.Table}]
	})
	return &s
}

// tableSummary is a table's ranges in one line.
type tableSummary struct {
	name          string
	ranges, never int
	oldest        *time.Time // agreement, of the ranges that have one; nil: none has
	rows, bytes   uint64
	problem       string // of some range
}

func tablesOf(s *RepairStatus) []*tableSummary {
	by := map[string]*tableSummary{}
	for i := range s.Ranges {
		r := &s.Ranges[i]
		name := s.FullNames.Of(r.Keyspace + "." + r.Table)
		sum := by[name]
		if sum == nil {
			sum = &tableSummary{name: name}
			by[name] = sum
		}
		sum.ranges++
		sum.rows += r.TotalRows
		sum.bytes += r.TotalSent + r.TotalReceived
		sum.problem = cmp.Or(sum.problem, r.Problem)
		switch {
		case r.Agreed == nil:
			sum.never++
		case sum.oldest == nil || r.Agreed.Before(*sum.oldest):
			sum.oldest = r.Agreed
		}
	}
	return slices.SortedFunc(maps.Values(by), func(a, b *tableSummary) int { return cmp.Compare(a.name, b.name) })
}

// ago writes how long ago something was.
func ago(now time.Time, at *time.Time) string {
	if at == nil {
		return "never"
	}
	return max(0, now.Sub(*at)).Round(time.Second).String() + " ago"
}

// PrintRepair writes what a repair or verification found.
func PrintRepair(w io.Writer, p *RepairProgress, verify bool) {
	for _, d := range p.Differences {
		_, _ = fmt.Fprintf(w, "%s: %s (%s, compared with %s)\n", d.Node, rowText(d.Partition, d.Clustering), d.What, d.Against)
	}
	if more := p.Rows - min(p.Rows, uint64(len(p.Differences))); verify && more > 0 && len(p.Differences) > 0 {
		fmt.Fprintf(w, "... and %d more\n", more)
	}
	switch {
	case p.Rows == 0 && len(p.Problems) > 0:
		fmt.Fprintf(w, "%d of %d ranges compared: the replicas that could be compared are equal", p.Done, p.Ranges)
	case p.Rows == 0:
		fmt.Fprintf(w, "%d of %d ranges compared: the replicas are equal", p.Done, p.Ranges)
	case verify:
		fmt.Fprintf(w, "%d of %d ranges compared: %d rows in %d partitions differ", p.Done, p.Ranges, p.Rows, p.Partitions)
	default:
		fmt.Fprintf(w, "%d of %d ranges compared: %d rows in %d partitions differed; %d rows were fetched and %d pushed", p.Done, p.Ranges, p.Rows, p.Partitions,
			p.Fetched, p.Pushed)
	}
	_, _ = fmt.Fprintf(w, "; %s exchanged\n", humanize.IBytes(p.Sent+p.Received))
	if p.Entries != nil {
		p.Entries.print(w, verify)
	}
}

func (e *RepairEntries) print(w io.Writer, verify bool) {
	if !verify {
		_, _ = fmt.Fprintf(w, "%d entries checked: %d missing entries were written; %d stale entries were removed\n",
			e.Checked, e.Missing, e.Stale)
		return
	}
	for _, r := range e.Rows {
		_, _ = fmt.Fprintf(w, "%s: %s (no entry)\n", r.Node+r.Index, rowText(r.Partition, r.Clustering))
	}
	_, _ = fmt.Fprintf(w, "%d entries checked: %d are missing; %d are stale, which does not affect query results\n",
		e.Checked, e.Missing, e.Stale)
}

func rowText(partition, clustering string) string {
	if clustering == "" {
		return partition
	}
	return partition + " AND " + clustering
}

// FollowRepair reads the lines of a repair's progress to the last, with a bar on a terminal.
func FollowRepair(lines io.Reader, out io.Writer, bar bool) (*RepairProgress, error) {
	var p RepairProgress
	var shown *pb.ProgressBar
	if bar {
		if terminal := tty.Raw(out); terminal != nil {
			out = terminal
		}
		shown = pb.New(0).SetWriter(out).SetTemplateString(`{{counters . }} ranges {{bar . }} {{percent . }} {{string . "found"}}`)
		shown.Start()
		defer shown.Finish()
	}
	dec := json.NewDecoder(lines)
	for !p.Ended {
		p = RepairProgress{}
		if err := dec.Decode(&p); err != nil {
			return nil, fmt.Errorf("lost the repair's progress stream (the repair stops within 30 seconds): %w", err)
		}
		if shown != nil {
			shown.SetTotal(int64(p.Ranges)).SetCurrent(int64(p.Done)).Set("found", fmt.Sprintf("%d rows differ", p.Rows))
		}
	}
	return &p, nil
}
