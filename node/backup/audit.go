package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// An audit is `nodedb verify`. For each table it
//
//  1. follows the hash chains of the log, compares them with the digest, and replays them into a temporary store
//     (audit_log.go, expected.go);
//  2. scans each replica's own rows beside that store (audit_rows.go);
//  3. judges the rows that differ again, with the changes that were published meanwhile (suspect.go).
//
// Hashes and rows are compared in the command, so a node has only to hand over its bytes.

// maxFindings bounds the findings of a table, and so the memory and time that they take.
const maxFindings = 1000

// The kinds of Finding that concern a row. chain.go has those that concern the log.
const (
	rowChanged     = "changed"     // a replica has another value than the log
	rowRemoved     = "removed"     // a replica lacks a value of the log
	rowUnexplained = "unexplained" // a replica has a value where the log has none
)

// Finding is one difference that an audit has found.
type Finding struct {
	Kind    string   `json:"kind"`
	Table   string   `json:"table"`
	Key     string   `json:"key,omitempty"`     // of a row, as in a WHERE clause
	Columns []string `json:"columns,omitempty"` // none: only the row's existence differs
	Node    string   `json:"node,omitempty"`
	Detail  string   `json:"detail,omitempty"`
}

func (f Finding) String() string {
	text := strings.ToUpper(strings.ReplaceAll(f.Kind, "-", " ")) + " " + f.Table
	if f.Key != "" {
		text += " WHERE " + f.Key
	}
	if len(f.Columns) > 0 {
		text += ": " + strings.Join(f.Columns, ", ")
	}
	if f.Node != "" {
		text += " on " + f.Node
	}
	if f.Detail != "" {
		text += ": " + f.Detail
	}
	return text
}

// Audit is the result of comparing a cluster with a digest.
type Audit struct {
	Digest    time.Time    `json:"digest"`
	Tables    []TableAudit `json:"tables"`
	Findings  []Finding    `json:"findings"`
	Unchecked []string     `json:"unchecked"` // what should have been checked and could not be
	Notes     []string     `json:"notes,omitempty"`

	FullNames schema.FullNames `json:"full_names,omitempty"`
}

// TableAudit says how much of a table was checked.
type TableAudit struct {
	Table    string `json:"table"`
	Changes  int64  `json:"log_entries"`
	Rows     int64  `json:"rows"` // of all replicas, deleted ones too
	Replicas int    `json:"replicas"`
	Backup   string `json:"backup,omitempty"` // that the log was replayed on
}

// AuditOptions say what an audit checks.
type AuditOptions struct {
	Digest   *Digest
	Tables   []string     // KEYSPACE or KEYSPACE.TABLE; nil: all of the digest
	Archive  *Destination // with backups and archived logs, for what has left the retention; nil: none
	Scratch  string       // a folder with room for the largest table; "": the temporary folder
	Throttle int64        // bytes a second; 0: no limit
}

// RunAudit checks the cluster that n is a member of. It changes no table.
func RunAudit(ctx context.Context, n remote.Node, o AuditOptions) (*Audit, error) {
	live, err := fetchLogs(ctx, n, nil)
	if err != nil {
		return nil, err
	}
	if live.ClusterID != o.Digest.ClusterID {
		return nil, fmt.Errorf("the digest is of cluster %q (id %s), but this is cluster %q (id %s)",
			o.Digest.Cluster, o.Digest.ClusterID, live.Cluster, live.ClusterID)
	}
	var past *timeline
	if o.Archive != nil {
		if past, err = loadTimeline(ctx, o.Archive.store); err != nil {
			return nil, err
		}
	}
	report := &Audit{Digest: o.Digest.Time, Tables: []TableAudit{}, Findings: []Finding{}, Unchecked: []string{}}
	chosen, err := report.choose(o, live)
	if err != nil {
		return nil, err
	}
	pace, tables := &meter{rate: o.Throttle}, allTables(live.catalog)
	for _, d := range chosen {
		i := slices.IndexFunc(tables, func(t *schema.Table) bool { return logID(t) == d.Log })
		if i < 0 || tables[i].Log.Streams != len(d.heads) {
			report.Findings = append(report.Findings, Finding{Kind: logRemoved, Table: d.Table,
				Detail: "the change log of the digest no longer exists, as after DROP TABLE or cdc = false"})
			continue
		}
		a := &auditing{report: report, node: n, meter: pace, scratch: o.Scratch, past: past, digest: d, table: tables[i]}
		err := a.run(ctx)
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		if err != nil {
			a.unchecked("the check ended early: %v", err)
		}
		report.Tables = append(report.Tables, a.result)
	}
	return report, nil
}

// choose returns the logs of the digest that are to be checked, and reports the tables that the digest lacks.
func (r *Audit) choose(o AuditOptions, live *liveLogs) (chosen []LogDigest, err error) {
	matched := map[string]bool{}
	wanted := func(table string) (is bool) {
		for _, name := range o.Tables {
			if strings.HasPrefix(table+".", name+".") || principalOf(live.catalog, keyspaceIn(table)) == name {
				is, matched[name] = true, true
			}
		}
		return is
	}
	for _, d := range o.Digest.Logs {
		if wanted(d.Table) || len(o.Tables) == 0 {
			chosen = append(chosen, d)
		}
	}
	for _, name := range o.Tables {
		if !matched[name] {
			return nil, fmt.Errorf("the digest has no change log of %s", live.catalog.FullName(name))
		}
	}
	var others []string
	for _, t := range allTables(live.catalog) {
		if len(o.Tables) == 0 || wanted(nameOf(t)) {
			r.FullNames.Add(live.catalog, nameOf(t))
		}
		has := slices.ContainsFunc(chosen, func(d LogDigest) bool { return d.Log == logID(t) })
		if !has && (wanted(nameOf(t)) || len(o.Tables) == 0) {
			others = append(others, t.FullName())
		}
	}
	if len(others) > 0 {
		r.Notes = append(r.Notes, fmt.Sprintf("These tables are not in the digest, and were not checked: %.2000s.", strings.Join(others, ", ")))
	}
	return chosen, nil
}

// auditing is the audit of one table.
type auditing struct {
	report  *Audit
	node    remote.Node
	meter   *meter
	scratch string
	past    *timeline // nil: there is no archive
	digest  LogDigest

	table    *schema.Table // its newest version
	now      int64         // the cluster's time up to which the log has been replayed
	streams  []auditedStream
	expected *expectedRows
	result   TableAudit
	findings int
}

var errTooManyFindings = fmt.Errorf("there are more than %d findings", maxFindings)

func (a *auditing) found(f Finding) error {
	if a.findings++; a.findings > maxFindings {
		return errTooManyFindings
	}
	f.Table = nameOf(a.table)
	a.report.Findings = append(a.report.Findings, f)
	return nil
}

func (a *auditing) unchecked(format string, args ...any) {
	a.report.Unchecked = append(a.report.Unchecked, a.table.FullName()+": "+fmt.Sprintf(format, args...)+".")
}

func (a *auditing) run(ctx context.Context) (err error) {
	a.result.Table = nameOf(a.table)
	if a.expected, err = openExpectedRows(a.scratch); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, a.expected.close()) }()
	if err := a.replayLog(ctx); err != nil {
		return err
	}
	return a.compareReplicas(ctx)
}
