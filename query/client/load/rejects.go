package load

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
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

// The rejects file has the input's header and the rejected rows as they were. Beside it are their reasons, in CSV, and
// their origin.
const reasonsSuffix, originSuffix = ".errors", ".conventions"

// origin is how a file was loaded. Its corrected rejects are loaded in the same way.
type origin struct {
	Conventions                       formats.Conventions
	Table                             string
	Columns, Members                  []string
	SkipUnknown, SkipNulls, Overwrite bool
	TTL                               int32
}

func (l *loader) origin() origin {
	o := origin{l.file.Conventions(), l.name.String(), l.o.Columns, nil, l.o.SkipUnknown, l.o.SkipNulls, l.o.Overwrite, l.o.TTL}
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
	text, err := os.ReadFile(o.File + originSuffix)
	if o.File == "" || errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err = cmp.Or(err, json.Unmarshal(text, from)); err != nil {
		return fmt.Errorf("%s: %w", o.File+originSuffix, err)
	}
	if o.like, o.Skip = &from.Conventions, 0; o.Columns == nil {
		o.Columns = from.Columns
	}
	if from.Table == l.name.String() {
		o.SkipUnknown, o.SkipNulls = o.SkipUnknown || from.SkipUnknown, o.SkipNulls || from.SkipNulls
		o.Create, o.Overwrite, o.TTL = false, o.Overwrite || from.Overwrite, cmp.Or(o.TTL, from.TTL)
	}
	return nil
}

// rejects writes the rejects file and the two beside it, or calls Options.Rejected.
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
		for _, suffix := range []string{"", reasonsSuffix, originSuffix}[len(r.files):] {
			f, err := os.Create(r.o.Rejects + suffix)
			if err != nil {
				return err
			}
			r.files = append(r.files, f)
		}
		r.rows, r.reasons = bufio.NewWriter(tty.NewWriter(r.files[0])), formats.NewCSVWriter(r.files[1], ',')
		if r.reasons.LF = true; r.header != "" {
			_, _ = r.rows.WriteString(r.header + "\n") // The next write reports the error.
		}
		err := cmp.Or(r.reasons.Write("row", "line", "column", "value", "reason"), json.NewEncoder(r.files[2]).Encode(r.origin))
		if err != nil {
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
	for _, suffix := range []string{"", reasonsSuffix, originSuffix} {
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
