package shell

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/base/textfile"
	"github.com/nodedb/nodedb/vnodes/base/tty"
	"github.com/nodedb/nodedb/vnodes/types"
)

// maxCopyBytes bounds the data of COPY FROM inside a database. It travels in one request, which a node accepts up to
// 16 MiB by default.
const maxCopyBytes = 15 << 20

// scriptStatement runs a statement that a splitter has just cut off. Rows may follow a COPY, as in pg_dump's scripts.
func (s *shell) scriptStatement(ctx context.Context, sp *splitter, text string) error {
	switch first := syntax.Words(text, 5); {
	case len(first) == 0:
	case first[0] == "copy" && s.database != "":
		return s.copyInDatabase(ctx, text, sp)
	case first[0] == "use" && len(first) == 2:
		return s.use(ctx, sp, text, first[1])
	case first[0] == "use" && len(first) == 4 && first[2] == ".":
		name := dbname.Keyspace(first[1], first[3])
		if first[1] == s.database {
			return s.statement(ctx, "SET search_path = "+types.QuoteString(first[3]))
		}
		return s.use(ctx, sp, "USE "+quote(name), name)
	}
	return s.statement(ctx, text)
}

// copyInDatabase runs PostgreSQL's COPY in the user's session, with a file on this machine. script may be nil.
func (s *shell) copyInDatabase(ctx context.Context, text string, script *splitter) (err error) {
	defer func() {
		if err != nil {
			s.sql.failTransaction()
		}
	}()
	head, from, ok := syntax.CopyHead(text)
	w := &words{rest: strings.TrimSpace(text[len(head):])}
	file := ""
	if !w.word("STDIN") && !w.word("STDOUT") {
		if file = w.value(); !ok || file == "" {
			return errors.New(`usage: \copy TABLE [(COLUMNS)] FROM 'FILE' [CSV HEADER], or \copy TABLE|(QUERY) TO 'FILE' [CSV HEADER]`)
		}
	}
	s.elapsed = 0
	if !from {
		return s.out.orFile(ctx, file, func(out io.Writer) error { return s.runCopy(ctx, head+" STDOUT "+w.rest, nil, out) })
	}
	data, err := s.copyData(file, script)
	if err == nil && len(data) <= maxCopyBytes && !strings.Contains(strings.ToUpper(w.rest), "ENCODING") {
		data, err = textfile.Decode(data) // the binary format never begins with a byte order mark
	}
	if err != nil {
		return err
	}
	if len(data) > maxCopyBytes {
		return fmt.Errorf("the shell copies at most %d MiB at a time: use nodedb load --database %s, or psql",
			maxCopyBytes>>20, s.database)
	}
	return s.runCopy(ctx, head+" STDIN "+w.rest, [][]byte{data}, io.Discard)
}

// copyData reads a file, or for "" the rows that follow in the script, or else standard input.
func (s *shell) copyData(file string, script *splitter) ([]byte, error) {
	if file != "" {
		f, err := os.Open(file)
		if err != nil {
			return nil, err
		}
		defer func() { _ = f.Close() }() // it was only read
		return io.ReadAll(io.LimitReader(f, maxCopyBytes+1))
	}
	if script != nil {
		if start := script.at.Offset; script.skipRows() {
			_, rows, _ := strings.Cut(script.script[start:script.at.Offset], "\n")
			return []byte(rows[:strings.LastIndexByte(rows, '\n')+1]), nil
		}
	}
	if !s.stdinHasRows {
		s.quit = !s.interactive // rows may follow, and must not run as statements
		return nil, errors.New(`FROM STDIN requires -e, or a script in which a line with \. ends the rows after COPY`)
	}
	return io.ReadAll(io.LimitReader(s.o.Stdin, maxCopyBytes+1))
}

var binaryCopySignature = []byte("PGCOPY\n\xff")

// runCopy sends a COPY, and writes the data that it returns.
func (s *shell) runCopy(ctx context.Context, text string, values [][]byte, out io.Writer) error {
	p := &wire.Params{Consistency: uint16(s.level), Values: values}
	res, err := s.askSession(ctx, text, p)
	if err != nil {
		return err
	}
	for page, err := range s.pager(ctx).Pages(nil, s.pagesFrom(ctx, text, p, res)) {
		for err == nil && page.Next() {
			if bytes.HasPrefix(page.Row()[0], binaryCopySignature) && tty.CheckBinary(out) != nil {
				return tty.ErrBinary
			}
			_, err = out.Write(page.Row()[0])
		}
		if err != nil {
			return err
		}
	}
	s.summarize(ctx, text, res)
	return nil
}
