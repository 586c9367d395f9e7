package load

import (
	"bufio"
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/nodedb/nodedb/query/formats"
	"github.com/nodedb/nodedb/vnodes/base/tty"
)

// DefaultMaxRejects is the command's: a file of which so many rows can't be taken is probably not meant so.
const DefaultMaxRejects = 100

// Reject is a row that isn't written, with its reason.
type Reject struct {
	Row    int64  `json:"row"`
	Line   int64  `json:"line"`
	Column string `json:"column,omitempty"`
	Value  string `json:"value,omitempty"`
	Reason string `json:"reason"`
	Raw    string `json:"raw"` // as it was, or for workbooks and Parquet as CSV or JSON
}

// because is the reason with its column.
func (j *Reject) because() string { return strings.TrimPrefix(j.Column+": ", ": ") + j.Reason }

// The rejects file has a line with its origin, the input's header, and the rejected rows as they were. Beside it are
// their reasons, in CSV.
const reasonsSuffix = ".errors"

// origin is how a file was loaded. Its corrected rejects are loaded in the same way. It is stored as JSON in base64,
// which has no delimiter or quote that a spreadsheet would change.
type origin struct {
	Conventions                       formats.Conventions
	Table                             string
	Columns, Members                  []string `json:",omitzero"`
	SkipUnknown, SkipNulls, Overwrite bool     `json:",omitzero"`
	TTL                               int32    `json:",omitzero"`
	Began                             int64    // the file's load, in µs
}

func (l *loader) origin() origin {
	o := origin{l.file.Conventions(), l.name.String(), l.o.Columns, nil, l.o.SkipUnknown, l.o.SkipNulls,
		l.o.Overwrite && l.since == 0, l.o.TTL, cmp.Or(l.since, l.journal.Began.UnixMicro())}
	for marker, has := range l.members {
		if has {
			o.Members = append(o.Members, l.stmt.columns[marker].name)
		}
	}
	return o
}

// useOrigin completes the options if the input is a rejects file.
func (l *loader) useOrigin() error {
	o, from := &l.o, &l.from
	if l.in.Origin == "" {
		return nil
	}
	if o.lent {
		return errors.New("a rejects file can be loaded only with the nodedb load command or COPY")
	}
	text, err := base64.StdEncoding.DecodeString(l.in.Origin)
	if err = cmp.Or(err, json.Unmarshal(text, from)); err != nil {
		return fmt.Errorf("%s: line 1 is damaged, so correct the original file and load that again: %w", l.in.Name, err)
	}
	if o.like, o.Skip = &from.Conventions, 0; o.Columns == nil {
		o.Columns = from.Columns
	}
	if from.Table == l.name.String() {
		if from.Overwrite || !o.Overwrite { // Otherwise the flag is the answer to errNewerRow.
			l.since = from.Began
		}
		o.SkipUnknown, o.SkipNulls = o.SkipUnknown || from.SkipUnknown, o.SkipNulls || from.SkipNulls
		o.Create, o.Overwrite, o.TTL = false, o.Overwrite || from.Overwrite, cmp.Or(o.TTL, from.TTL)
	}
	return nil
}

var errNewerRow = errors.New("the table's row with this primary key has been written since the file's load began, perhaps by " +
	"a later line: to replace it, load the new rejects file with --overwrite")

// refusesReject rejects a corrected reject if the table has other values for its key that may come from a later line.
// Which line a corrected row was is not known, and neither is the write time of a counter.
func (l *loader) refusesReject(ctx context.Context, w *row) bool {
	for _, want := range l.apart.rowsOf(w) {
		if want.Statics && !slices.ContainsFunc(l.stmt.columns, func(c column) bool { return c.kind == "static" }) {
			continue
		}
		have, err := l.apart.reader.Again(ctx, want)
		if err != nil {
			l.sender.fail(fmt.Errorf("reading the stored row for line %d: %w", w.line, err))
			return true
		}
		if have == nil {
			continue
		}
		written := max(have.Newest(), have.Marker.Time)
		if (l.counters || l.since <= written && written < l.journal.Began.UnixMicro()) && !hasValuesOf(have, want, l.apart.value) {
			l.refuse(w, errNewerRow)
			return true
		}
	}
	return false
}

// rejects writes the rejects file and its reasons, or calls Options.Rejected.
type rejects struct {
	o      *Options
	header string
	origin origin
	count  atomic.Int64

	mu      sync.Mutex // guards the rest
	files   []*os.File
	rows    *bufio.Writer
	reasons *formats.CSVWriter
}

// add writes one reject. Its error ends the load.
func (r *rejects) add(j *Reject) (err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	tooMany := r.count.Add(1) > r.o.MaxRejects && r.o.MaxRejects > 0
	if r.o.Rejected == nil {
		err = r.write(j)
	} else if !tooMany { // The receiver keeps the reject, and then its JSON, until the request ends.
		if err = r.o.account.Charge(2 * int64(len(j.Raw)+len(j.Value)+len(j.Column)+len(j.Reason))); err == nil {
			r.o.Rejected(*j)
		}
	}
	switch {
	case err != nil:
		return fmt.Errorf("%w: keeping the rejected row of line %d: %w", ErrStopped, j.Line, err)
	case tooMany:
		return fmt.Errorf("%w: more than %d rows were rejected, the last in line %d: %s. Raise --max-rejects to allow more",
			ErrStopped, r.o.MaxRejects, j.Line, j.because())
	}
	return nil
}

func (r *rejects) write(j *Reject) error {
	if r.rows == nil {
		for _, suffix := range []string{"", reasonsSuffix}[len(r.files):] {
			f, err := os.Create(r.o.Rejects + suffix)
			if err != nil {
				return err
			}
			r.files = append(r.files, f)
		}
		r.rows, r.reasons = bufio.NewWriter(tty.NewWriter(r.files[0])), formats.NewCSVWriter(r.files[1], ',')
		r.reasons.LF = true
		origin, err := json.Marshal(r.origin)
		head := formats.OriginMark + base64.StdEncoding.EncodeToString(origin) + "\n" + r.header
		_, _ = r.rows.WriteString(strings.TrimSuffix(head, "\n") + "\n") // The next write reports the error.
		if err = cmp.Or(err, r.reasons.Write("row", "line", "column", "value", "reason")); err != nil {
			return err
		}
	}
	_, err := r.rows.WriteString(j.Raw + "\n")
	return cmp.Or(err, r.reasons.Write(strconv.FormatInt(j.Row, 10), strconv.FormatInt(j.Line, 10), j.Column, j.Value, j.Reason))
}

// close ends the files. Without rejects it removes those of an earlier load, which would mislead.
func (r *rejects) close() (err error) {
	if r.rows != nil {
		err = cmp.Or(r.rows.Flush(), r.reasons.Flush(), r.files[0].Sync())
	}
	for _, f := range r.files {
		err = cmp.Or(err, f.Close())
	}
	for _, suffix := range []string{"", reasonsSuffix} {
		info, statErr := os.Lstat(r.o.Rejects + suffix)
		if statErr == nil && info.Mode().IsRegular() && r.files == nil && r.o.Rejected == nil { // Links, pipes and devices stay.
			_ = os.Remove(r.o.Rejects + suffix)
		}
	}
	if err != nil {
		return fmt.Errorf("%w: the rejects file %s: %w", ErrStopped, r.o.Rejects, err)
	}
	return nil
}
