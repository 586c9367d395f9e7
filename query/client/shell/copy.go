package shell

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/cheggaaa/pb/v3"

	"github.com/nodedb/nodedb/query/client/load"
	"github.com/nodedb/nodedb/query/client/outfile"
	files "github.com/nodedb/nodedb/query/formats"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/base/tty"
	"github.com/nodedb/nodedb/vnodes/types"
)

// copyPlan is a COPY, read.
type copyPlan struct {
	table          string // quoted, with its keyspace
	keyspace, name string
	columns        []string
	from           bool
	file           string // "" is standard input or output
	options        copyOptions
}

// copyOptions are those of WITH, named as in cqlsh.
type copyOptions struct {
	header    *bool // nil: not said
	delimiter byte  // 0: not said
	null      string
	pageSize  int
	maxRows   int64
	skipRows  int64
	ttl       int32
	rejects   string
	files     load.Options // what else is said of the file

	skipColumns          []string
	times                *timeFormat // nil: not said
	beginToken, endToken string
}

const copyUsage = "usage: COPY table [(columns)] TO | FROM 'file' [WITH HEADER = true AND …]; see HELP COPY"

func (s *shell) copyCommand(ctx context.Context, line string) error {
	if s.sql.noticeLoss(); s.sql.transaction != noTransaction {
		return errors.New("COPY cannot be part of a transaction in the shell: first run COMMIT or ROLLBACK")
	}
	if s.quit {
		return errScriptEnded
	}
	plan, err := s.copyPlan(line)
	if err != nil {
		if s.language == languageSQL {
			return fmt.Errorf("%w. For PostgreSQL's COPY, use psql; to export a query, use \\format csv", err)
		}
		return err
	}
	if err := s.connected(ctx); err != nil {
		return err
	}
	if plan.from {
		return s.copyFrom(ctx, plan)
	}
	return s.copyTo(ctx, plan)
}

// copyPlan reads a COPY line.
func (s *shell) copyPlan(line string) (*copyPlan, error) {
	w := &words{rest: strings.TrimSpace(line[len("COPY"):])}
	c := &copyPlan{options: copyOptions{pageSize: batchPage, maxRows: -1}}
	keyspace, table := s.keyspace, w.name()
	if w.symbol(".") {
		if keyspace, table = table, w.name(); w.symbol(".") {
			keyspace, table = dbname.Keyspace(keyspace, table), w.name()
		}
	}
	if w.err != nil || table == "" {
		return nil, errors.New(copyUsage)
	}
	if keyspace == "" {
		return nil, fmt.Errorf("no keyspace is selected: run USE, or write keyspace.%s", table)
	}
	c.keyspace, c.name = keyspace, table
	c.table = quote(keyspace) + "." + quote(table)
	if w.symbol("(") {
		c.columns = append(c.columns, w.name())
		for w.symbol(",") {
			c.columns = append(c.columns, w.name())
		}
		if !w.symbol(")") {
			return nil, errors.New(copyUsage)
		}
	}
	switch {
	case w.word("FROM"):
		c.from = true
	case !w.word("TO"):
		return nil, errors.New(copyUsage)
	}
	if (!c.from || !w.word("STDIN")) && (c.from || !w.word("STDOUT")) {
		c.file = w.value()
		if c.file == "" {
			return nil, cmp.Or(w.err, errors.New(copyUsage))
		}
	}
	if w.word("WITH") {
		w.options(&c.options)
	}
	if w.err == nil && w.rest != "" {
		w.err = errors.New(copyUsage)
	}
	return c, cmp.Or(w.err, c.checkDirection())
}

// words reads a COPY line word by word; the first error sticks.
type words struct {
	rest string
	err  error
}

// word moves over a word in any case, if it comes next.
func (w *words) word(word string) bool {
	n := len(word)
	if len(w.rest) < n || !strings.EqualFold(w.rest[:n], word) || len(w.rest) > n && isWordByte(w.rest[n]) {
		return false
	}
	w.skip(n)
	return true
}

func (w *words) symbol(s string) bool {
	if !strings.HasPrefix(w.rest, s) {
		return false
	}
	w.skip(len(s))
	return true
}

func (w *words) skip(n int) { w.rest = strings.TrimLeft(w.rest[n:], " \t\r\n") }

func isWordByte(c byte) bool {
	return c == '_' || '0' <= c && c <= '9' || 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z'
}

// name reads a CQL name and folds it.
func (w *words) name() string {
	if strings.HasPrefix(w.rest, `"`) {
		return w.quoted('"')
	}
	return strings.ToLower(w.plain())
}

// value reads a quoted string or a plain word.
func (w *words) value() string {
	if strings.HasPrefix(w.rest, "'") {
		return w.quoted('\'')
	}
	n := 0
	for n < len(w.rest) && w.rest[n] != ' ' && w.rest[n] != '\t' {
		n++
	}
	v := w.rest[:n]
	w.skip(n)
	return v
}

func (w *words) plain() string {
	n := 0
	for n < len(w.rest) && isWordByte(w.rest[n]) {
		n++
	}
	if n == 0 && w.err == nil {
		w.err = errors.New(copyUsage)
	}
	v := w.rest[:n]
	w.skip(n)
	return v
}

func (w *words) quoted(q byte) string {
	var b strings.Builder
	for i := 1; i < len(w.rest); i++ {
		if w.rest[i] == q {
			if i+1 >= len(w.rest) || w.rest[i+1] != q {
				w.skip(i + 1)
				return b.String()
			}
			i++
		}
		b.WriteByte(w.rest[i])
	}
	if w.err == nil {
		w.err = fmt.Errorf("COPY has a string without a closing quote")
	}
	w.rest = ""
	return ""
}

// options reads NAME = value AND ….
func (w *words) options(o *copyOptions) {
	for w.err == nil {
		name := strings.ToUpper(w.plain())
		if name == "" {
			return
		}
		if !w.symbol("=") {
			w.err = fmt.Errorf("COPY option %s has no value: write %s = value", name, name)
			return
		}
		if err := o.set(name, w.value()); err != nil {
			w.err = err
			return
		}
		if !w.word("AND") {
			return
		}
	}
}

func (o *copyOptions) set(name, value string) (err error) {
	switch name {
	case "HEADER":
		var header bool
		header, err = strconv.ParseBool(strings.ToLower(value))
		o.header = &header
	case "DELIMITER":
		if value == `\t` {
			value = "\t"
		}
		if len(value) != 1 {
			err = errors.New("expected one character")
		} else {
			o.delimiter = value[0]
		}
	case "NULL", "NULLVAL":
		o.null = value
	case "PAGESIZE":
		o.pageSize, err = strconv.Atoi(value)
		if err == nil && (o.pageSize < 1 || o.pageSize > maxPageSize) {
			err = fmt.Errorf("expected a number from 1 to %d", maxPageSize)
		}
	case "MAXROWS":
		o.maxRows, err = strconv.ParseInt(value, 10, 64)
	case "SKIPROWS":
		o.skipRows, err = strconv.ParseInt(value, 10, 64)
	case "TTL":
		var ttl int64
		ttl, err = strconv.ParseInt(value, 10, 32)
		o.ttl = int32(ttl)
	case "ERRFILE":
		o.rejects = value
	case "DATES", "DECIMAL", "ENCODING", "ESCAPE", "FORMAT", "SHEET", "MAXREJECTS", "SKIPUNKNOWN", "SKIPNULLS", "KEEPSPACES",
		"OVERWRITE", "RESUME":
		if value == `\` { // as in cqlsh
			value = string(files.EscapeBackslash)
		}
		flag := map[string]string{"MAXREJECTS": "max-rejects", "SKIPUNKNOWN": "skip-unknown", "SKIPNULLS": "skip-nulls",
			"KEEPSPACES": "keep-spaces"}
		err = o.files.Set(cmp.Or(flag[name], strings.ToLower(name)), value)
	default:
		var known bool
		if known, err = o.setOfCqlsh(name, value); known {
			break
		}
		return fmt.Errorf("unknown COPY option %s: HELP COPY lists the options", name)
	}
	if err != nil {
		return fmt.Errorf("COPY option %s = %s: %w", name, value, err)
	}
	return nil
}

// copyTo writes a table to a file. The file appears under its name only when it is whole.
func (s *shell) copyTo(ctx context.Context, c *copyPlan) (err error) {
	begun := time.Now()
	var rows int64
	err = s.out.orFile(ctx, c.file, func(out io.Writer) (err error) {
		rows, err = s.export(ctx, c, out)
		return err
	})
	if err != nil {
		return err
	}
	seconds := time.Since(begun).Seconds()
	s.note("%d rows written to %s in %.1f s (%.0f rows/s).", rows, name(c.file, "standard output"), seconds, float64(rows)/max(seconds, 1e-3))
	return nil
}

func name(file, otherwise string) string {
	if file == "" {
		return otherwise
	}
	return file
}

// orFile calls write for the content of a file, or for "" of standard output.
func (o *output) orFile(ctx context.Context, file string, write func(io.Writer) error) error {
	if file == "" {
		return cmp.Or(write(o), o.Flush())
	}
	return outfile.Write(ctx, file, write)
}

// export streams the table as CSV.
func (s *shell) export(ctx context.Context, c *copyPlan, out io.Writer) (rows int64, err error) {
	where, err := s.tokenRestriction(ctx, c)
	if err != nil {
		return 0, err
	}
	declared, err := s.sqlTypes(ctx, c)
	if err != nil {
		return 0, err
	}
	statement := "SELECT " + selectList(c.columns) + " FROM " + c.table + where
	p := s.params()
	p.PageSize = int32(c.options.pageSize)
	w := files.NewCSVWriter(out, cmp.Or(c.options.delimiter, ','))
	var fields [][]byte
	buf := make([]byte, 0, rowBytes)
	progress := s.exportProgress()
	defer progress.Finish()
	fetch := func(state []byte) (*wire.Result, error) {
		p.PageState = state
		return s.request(ctx, statement, p)
	}
	for page, err := range s.pager(ctx).Pages(nil, fetch) {
		if err != nil {
			return rows, err
		}
		columns := fileColumns(page.Columns(), declared)
		if page.First && c.options.files.Format == files.SafeCSV {
			w.EscapeFormulas(columnTypes(page.Columns()))
		}
		header := c.options.header != nil && *c.options.header
		if page.First && !header {
			w.Names = files.NewNames(columnNames(page.Columns()))
		} else if page.First {
			if err := w.Write(columnNames(page.Columns())...); err != nil {
				return rows, err
			}
		}
		for page.Next() && rows != c.options.maxRows {
			values := page.Row()
			fields, buf = appendTexts(fields[:0], buf[:0], columns, values)
			if c.options.times != nil {
				c.options.times.format(fields, columns, values)
			}
			if err := w.WriteNullable(fields, c.options.null); err != nil {
				return rows, err
			}
			rows++
		}
		progress.SetCurrent(rows)
		if rows == c.options.maxRows {
			break
		}
	}
	return rows, w.Flush()
}

func selectList(columns []string) string {
	if len(columns) == 0 {
		return "*"
	}
	quoted := make([]string, len(columns))
	for i, c := range columns {
		quoted[i] = quote(c)
	}
	return strings.Join(quoted, ", ")
}

func columnNames(columns []wire.Column) []string {
	names := make([]string, len(columns))
	for i, c := range columns {
		names[i] = c.Name
	}
	return names
}

// copyFrom loads a file by package load, over connections of its own.
func (s *shell) copyFrom(ctx context.Context, c *copyPlan) error {
	o := c.options.files
	o.Hosts, o.Table, o.File, o.Columns, o.Delimiter = []string{s.conn.Addr()}, c.table, c.file, c.columns, c.options.delimiter
	o.TTL, o.Skip, o.Rejects, o.Consistency = c.options.ttl, c.options.skipRows, c.options.rejects, uint16(s.level)
	o.Connect = wire.ClientOptions{User: s.o.User, Password: s.o.Password, TLS: s.o.TLS, ConnectTimeout: s.o.ConnectTimeout}
	o.Header = files.HeaderGuess // cqlsh has none by default; what has nothing but names of columns is one all the same
	if c.options.header != nil {
		if o.Header = files.HeaderNo; *c.options.header {
			o.Header = files.HeaderYes
		}
	}
	if c.options.null != "" {
		o.Null = &c.options.null
	}
	if c.file == "" {
		o.Input, o.Name = s.o.Stdin, "stdin"
	}
	if s.o.StderrTerminal {
		o.Progress = s.o.Stderr
	}
	if err := s.applyColumnOptions(ctx, c, &o); err != nil {
		return err
	}
	s.out.Flush()
	sum, err := load.Run(ctx, o)
	for _, note := range sum.Notes {
		s.note("%s", note)
	}
	if sum.Rows+sum.Rejects > 0 || err == nil {
		s.note("%s", sum)
	}
	if err == nil && sum.Rejects > 0 {
		return fmt.Errorf("%d of %d rows were rejected", sum.Rejects, sum.Rows+sum.Rejects)
	}
	switch {
	case err == nil && sum.Overwritten > 0:
		return errors.New("different rows have one primary key, and the last has won: if that is meant, add WITH OVERWRITE = true")
	case errors.Is(err, files.ErrDoubt):
		return fmt.Errorf("%w (in COPY, write these as options, such as WITH DATES = 'dmy' AND DECIMAL = ',')", err)
	case err != nil && strings.Contains(err.Error(), "--resume"):
		return fmt.Errorf("%w (in COPY, write WITH RESUME = true)", err)
	}
	return err
}

// exportProgress returns a line that counts rows on a terminal, and shows nothing elsewhere.
func (s *shell) exportProgress() *pb.ProgressBar {
	bar := pb.New(0).SetTemplateString(`{{counters . }} rows exported, {{speed . "%s rows/s" "? rows/s"}}`)
	if terminal := tty.Raw(s.o.Stderr); terminal != nil {
		bar.SetWriter(terminal).Set(pb.CleanOnFinish, true).Start()
	}
	return bar
}

// quote puts a name in double quotes where CQL needs them.
func quote(name string) string { return types.QuoteName(name) }
