package load

import (
	"context"
	"errors"
	"fmt"

	"github.com/nodedb/nodedb/vnodes/base/budget"
)

// RunFiles loads several files, one after the other. All are looked at before the first row of any is written.
func RunFiles(ctx context.Context, o Options, files []string) (Summary, error) {
	if len(files) == 1 {
		o.File = files[0]
		return Run(ctx, o)
	}
	if o.Create || o.DryRun {
		return Summary{Table: o.Table}, fmt.Errorf("%w: --create and --dry-run accept only one file: run with one "+
			"file first, then load the others", ErrOptions)
	}
	for _, file := range files {
		if file == "-" {
			return Summary{Table: o.Table}, fmt.Errorf("%w: standard input cannot be combined with other files", ErrOptions)
		}
		one := o
		one.File = file
		if err := look(ctx, one); err != nil {
			return Summary{Table: o.Table}, err
		}
	}
	var all Summary
	o.keys = newKeySet(nil)
	for _, file := range files {
		one := o
		one.File = file
		s, err := Run(ctx, one)
		all.add(s, file)
		if err != nil {
			return all, fmt.Errorf("%s: %w", file, err)
		}
	}
	return all, nil
}

// look finds out whether a load can begin.
func look(ctx context.Context, o Options) (err error) {
	defer budget.Recover(&err, "inspecting a file")
	l, err := begin(&o)
	if err != nil {
		return err
	}
	defer l.in.Close()
	conn, err := dialSetup(ctx, &l.o)
	if err != nil {
		return err
	}
	_, _, err = l.prepareOn(ctx, conn, conn.addr)
	return errors.Join(err, conn.Close())
}

// add adds a file's summary.
func (s *Summary) add(one Summary, file string) {
	s.Table, s.Hosts = one.Table, one.Hosts
	s.Rows += one.Rows
	s.Rejects += one.Rejects
	s.Overwritten += one.Overwritten
	s.Rounded += one.Rounded
	s.Seconds += one.Seconds
	s.Bytes += one.Bytes
	s.Requests += one.Requests
	s.Retries += one.Retries
	s.Skipped += one.Skipped
	for _, skip := range one.SkippedLines {
		skip.File = file
		s.SkippedLines = append(s.SkippedLines, skip)
	}
	for _, note := range one.Notes {
		s.Notes = append(s.Notes, file+": "+note)
	}
	if one.RejectsFile != "" && s.RejectsFile != "" {
		s.Notes = append(s.Notes, "more rejected rows are in "+one.RejectsFile)
	} else if one.RejectsFile != "" {
		s.RejectsFile = one.RejectsFile
	}
	if s.Seconds > 0 {
		s.RowsPerSec = float64(s.Rows) / s.Seconds
	}
}
