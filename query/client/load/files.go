package load

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"

	"github.com/nodedb/nodedb/query/formats"
	"github.com/nodedb/nodedb/vnodes/base/budget"
)

// common is what the files of one load share.
type common struct {
	files   []string
	index   int   // of the present file
	before  int64 // the rows of the files before it
	stamp   int64 // the last row's timestamp, µs
	keys    keySet
	journal *journal // nil until the first file has been inspected
	empty   bool     // the table had no rows then
}

// Run loads Options.File or Options.Input, as RunFiles does.
func Run(ctx context.Context, o Options) (Summary, error) { return RunFiles(ctx, o, []string{o.File}) }

// RunFiles loads files and folders into a table, one after the other. It inspects all files before it writes a row.
// Without an error, every row is either acknowledged at the consistency level, or rejected. After an error, the summary
// has the counts so far, and Options.Resume completes the load.
func RunFiles(ctx context.Context, o Options, paths []string) (all Summary, err error) {
	defer budget.Recover(&err, "loading a file")
	all.Table, o.account, o.stdin = o.Table, budget.From(ctx), formats.Interruptible(ctx, os.Stdin)
	c := &common{keys: keySet{account: o.account, spool: o.Spool}}
	defer c.keys.close()
	if c.files, err = Files(paths); err != nil {
		return all, err
	}
	several := len(c.files) > 1
	each := func(do func(*loader) error) (err error) {
		for c.index = 0; c.index < len(c.files) && err == nil; c.index++ {
			err = c.withLoader(&o, do)
		}
		return err
	}
	if several && !o.DryRun {
		var read formats.Conventions
		err = each(func(l *loader) error { return l.inspect(ctx, &read) })
	} else {
		c.files = c.files[:1]
	}
	if err == nil {
		err = each(func(l *loader) error {
			defer func() { all.add(l.report(), l.o.File, several) }()
			return l.run(ctx)
		})
	}
	if err == nil {
		err = c.keys.report(&all, c.files)
	}
	return all, c.journal.close(err)
}

// withLoader calls do with a loader for the present file. Only the first file creates the table.
func (c *common) withLoader(o *Options, do func(*loader) error) (err error) {
	l := &loader{o: *o, common: c}
	if l.o.File = c.files[c.index]; c.index > 0 {
		l.o.Create, l.o.Key = false, nil
	}
	if err = l.open(); err != nil {
		return err
	}
	defer l.in.Close()
	if err = do(l); errors.Is(err, ErrStopped) && len(c.files) > 1 {
		return fmt.Errorf("%s: %w", l.o.File, err)
	}
	if l.made != nil && l.made.number == "" { // The second look at the first file doesn't ask again.
		o.Key = l.made.key
	}
	o.AskKey = nil
	return err
}

// inspect finds out whether a file can be loaded, and whether it is read like the others.
func (l *loader) inspect(ctx context.Context, read *formats.Conventions) error {
	if !isRegular(l.o.File) {
		return fmt.Errorf("%w: standard input or a pipe cannot be combined with other files", ErrOptions)
	}
	conn, err := dialSetup(ctx, &l.o)
	if err != nil {
		return err
	}
	if _, err = l.prepareOn(ctx, conn); err == nil {
		err = read.Join(l.file.Conventions())
	}
	return errors.Join(err, conn.Close())
}

func isRegular(file string) bool {
	info, err := os.Stat(file)
	return err == nil && info.Mode().IsRegular() && file != "-"
}

// noData matches what loads, editors, file managers and Spark leave beside the files of a folder.
var noData = regexp.MustCompile(`^(\.|~\$|_[^.]*$|(?i:thumbs\.db|desktop\.ini)$)|(~|\.(crc|part|resume|rejects(\.errors)?))$`)

// Files replaces each folder by its files, in the order of their names.
func Files(paths []string) (files []string, err error) {
	for _, path := range paths {
		if info, err := os.Stat(path); err != nil || !info.IsDir() || path == "-" {
			files = append(files, path)
			continue
		}
		entries, err := os.ReadDir(path)
		before := len(files)
		for _, e := range entries {
			file := filepath.Join(path, e.Name())
			switch info, statErr := os.Stat(file); {
			case noData.MatchString(e.Name()):
			case statErr != nil || !info.Mode().IsRegular(): // A folder such as year=2024 has values that its files lack.
				err = cmp.Or(statErr, fmt.Errorf("%s is not a file: name the files or the innermost folders to load", file))
			case info.Size() > 0:
				files = append(files, file)
			}
		}
		if err != nil || len(files) == before {
			return nil, fmt.Errorf("%w: %w", ErrInput, cmp.Or(err, fmt.Errorf("the folder %s has no files to load", path)))
		}
	}
	return files, nil
}

// add adds a file's summary.
func (s *Summary) add(one Summary, file string, several bool) {
	if !several {
		*s = one
		return
	}
	s.Table, s.FullName, s.Hosts, s.Preview = one.Table, one.FullName, one.Hosts, one.Preview
	s.Rows, s.Resumed, s.Rejects = s.Rows+one.Rows, s.Resumed+one.Resumed, s.Rejects+one.Rejects
	s.Rounded, s.Skipped, s.Bytes = s.Rounded+one.Rounded, s.Skipped+one.Skipped, s.Bytes+one.Bytes
	s.Seconds, s.Requests, s.Retries = s.Seconds+one.Seconds, s.Requests+one.Requests, s.Retries+one.Retries
	s.RowsPerSec = float64(s.Rows-s.Resumed) / max(s.Seconds, 1e-9)
	for _, skip := range one.SkippedLines {
		skip.File = file
		s.SkippedLines = append(s.SkippedLines, skip)
	}
	for _, note := range one.Notes {
		s.Notes = append(s.Notes, file+": "+note)
	}
	if one.RejectsFile != "" && s.RejectsFile != "" {
		s.Notes = append(s.Notes, "more rejected rows are in "+one.RejectsFile)
	}
	s.RejectsFile = cmp.Or(s.RejectsFile, one.RejectsFile)
}
