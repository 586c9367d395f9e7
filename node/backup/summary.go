package backup

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/dustin/go-humanize/english"

	"github.com/nodedb/nodedb/query/sequence"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Summary is what the commands tell of a backup.
type Summary struct {
	ID       string   `json:"id"`
	Cluster  string   `json:"cluster"`
	Nodes    int      `json:"nodes"`
	Without  []string `json:"without,omitempty"`
	Tables   []string `json:"tables"`
	Bytes    int64    `json:"bytes"`
	NewBytes int64    `json:"new_bytes"`      // that no earlier backup had
	Rows     int64    `json:"rows,omitempty"` // that were read, of all replicas
	Notes    []string `json:"notes,omitempty"`

	// WithoutDatacenters were left out: the backup lacks the writes that had reached only them.
	WithoutDatacenters []string `json:"without_datacenters,omitempty"`

	// Incomplete has the tables that may lack rows in the backup, because a restore of them had not finished.
	Incomplete []string `json:"incomplete,omitempty"`
	// LeftOut has the tables that the backup lacks, because too many of their replicas were down or damaged.
	LeftOut []string `json:"left_out,omitempty"`
	// Snapshot is the time of the rows in a backup of an existing snapshot.
	Snapshot time.Time `json:"snapshot,omitzero"`

	// Damaged has the files that the command found damaged. The notes say what it used instead.
	Damaged []string `json:"damaged,omitempty"`

	// Missing is what the backup has, and the cluster lacks after the restore. For Verify, that is an empty cluster.
	// For Take, it is what the cluster has and the backup lacks.
	Missing []string `json:"missing,omitempty"`

	// Times are those to which each table with a change log can be restored from this backup.
	Times map[string]Period `json:"times,omitempty"`
	// AsOf is the time that was restored to, and Replayed the number of logged writes that led there.
	AsOf     time.Time `json:"as_of,omitzero"`
	Replayed int64     `json:"writes_replayed,omitempty"`

	// RowCounts are those of all tables of a restore, and Counts those of each. They are nil if a note says why.
	*RowCounts
	Counts map[string]RowCounts `json:"counts,omitempty"`

	FullNames schema.FullNames `json:"full_names,omitempty"`
}

func (m *manifest) summary() Summary {
	s := Summary{ID: m.ID, Cluster: m.state.Name, Without: m.Without, WithoutDatacenters: m.WithoutDatacenters, Tables: m.Tables}
	s.Incomplete, s.LeftOut, s.Snapshot = m.incompleteTables(), m.Unsound, m.Snapshot
	s.FullNames.Add(m.state.Catalog, slices.Concat(s.Tables, s.LeftOut)...)
	for _, p := range m.Nodes {
		if len(p.Records) == 0 {
			s.Nodes++
		}
		for _, o := range p.Files {
			if s.Bytes += o.Bytes; o.Backup == m.ID {
				s.NewBytes += o.Bytes
			}
		}
	}
	return s
}

func (s Summary) String() string {
	text := fmt.Sprintf("%s: %s on %s of cluster %s",
		s.ID, english.Plural(len(s.Tables), "table", ""), english.Plural(s.Nodes, "node", ""), s.Cluster)
	if !s.Snapshot.IsZero() {
		text += " as of " + s.Snapshot.Format(time.RFC3339)
	}
	text += fmt.Sprintf(", %s (%s new)", size(s.Bytes), size(s.NewBytes))
	if len(s.Without) > 0 {
		text += ", without " + strings.Join(s.Without, ", ")
	}
	if len(s.WithoutDatacenters) > 0 {
		text += " and the local writes of " + strings.Join(s.WithoutDatacenters, ", ")
	}
	if len(s.Incomplete) > 0 {
		text += "; incomplete: " + s.FullNames.Join(s.Incomplete, ", ")
	}
	if len(s.LeftOut) > 0 {
		text += "; left out: " + s.FullNames.Join(s.LeftOut, ", ")
	}
	return text
}

// olderNotes names the tables that are not read from the newest backup.
func (r *reading) olderNotes() (notes []string) {
	for _, m := range r.backups() {
		if m == r.manifest {
			continue
		}
		var names []string
		for _, t := range r.tablesOf(m) {
			names = append(names, t.FullName())
		}
		notes = append(notes, fmt.Sprintf("The newest backup of these tables is %s: %s.", m.ID, strings.Join(names, ", ")))
	}
	return notes
}

// report sums up a restore, and says for each table with hidden rows how to get them back with a repeated command.
func (r *restoring) report(command string) (s Summary, advice []string) {
	s = r.summary()
	s.Damaged = r.damaged
	s.Rows, s.Notes, s.Tables, s.Missing = r.rows, slices.Concat(r.olderNotes(), r.lackNotes(), r.notes), nil, r.missing
	if r.past != nil {
		s.AsOf, s.Replayed = time.UnixMicro(r.past.at).UTC(), r.past.replayed
		s.Notes = append(s.Notes, r.past.notes...)
	}
	if r.counts != nil {
		s.RowCounts, s.Counts = &RowCounts{}, map[string]RowCounts{}
	}
	for _, from := range r.tables {
		to := r.targets[from]
		s.Tables = append(s.Tables, to.stored())
		s.FullNames.Add(r.outcome, to.stored())
		counts, counted := r.counts[from]
		if !counted {
			continue
		}
		if sequence.HoldsPositions(from) { // they are meant to be ahead of the backup's, which would repeat numbers
			counts.Hidden = 0
		}
		s.Counts[to.stored()] = counts
		s.Written += counts.Written
		s.Hidden += counts.Hidden
		if counts.Hidden > 0 {
			how := "copy the rows that you want with INSERT … SELECT, which gives them new timestamps"
			if slices.ContainsFunc(from.Columns, func(c *schema.Column) bool { return c.Type.Kind == types.Counter }) {
				how = "add the values that you want with UPDATE"
			}
			m, other := r.originOf(from), to.fullName
			other.Name += "_restored"
			advice = append(advice, fmt.Sprintf("Newer writes or deletes in %s hide %s of the backup's rows. To get "+
				"them back, restore under another name, and %s:\n  %s %s --id %s --as %s",
				to, humanize.Comma(counts.Hidden), how, command,
				schema.ShellArgument(tableWithID(m.state.Catalog, from.ID).FullName()), m.ID,
				schema.ShellArgument(other.String())))
		}
	}
	return s, advice
}

// changeLogAdvice says how a restored table gets a change log.
func changeLogAdvice(from *schema.Table, to *target) string {
	if err := from.Supports(schema.TraitChangeLog); err != nil {
		return err.Error()
	}
	return "To begin a change log, run ALTER TABLE " + to.fullName.Format(schema.QuoteSQL) + " WITH cdc = true"
}
