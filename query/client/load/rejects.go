package load

import (
	"bufio"
	"fmt"
	"os"
	"strconv"
	"sync"

	"github.com/nodedb/nodedb/query/formats"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/tty"
)

// rejects writes the rows that are not loaded, as they were, and beside them why: FILE.rejects begins with the input's header, so that it can be loaded
// again once it is put right; FILE.rejects.errors is CSV with the columns row, line, column, value, reason. Both are made with the
// first reject. Those of an earlier load go when a load begins to write its own, or ends without any.
type rejects struct {
	path   string
	header string
	most   int64        // more of them end the load; 0: any number
	to     func(Reject) // gets them instead of the files; nil: none

	account *budget.Account

	mu struct {
		sync.Mutex
		count  int64
		rows   *os.File
		buffer *bufio.Writer
		errors *os.File
		csv    *formats.CSVWriter
	}
}

// Reject is a row that isn't written, with its reason.
type Reject struct {
	Row    int64  `json:"row"`
	Line   int64  `json:"line"`
	Column string `json:"column,omitempty"`
	Value  string `json:"value,omitempty"`
	Reason string `json:"reason"`
	Raw    string `json:"raw"` // as it was, or for workbooks and Parquet as CSV or JSON
}

// add writes one reject.
func (r *rejects) add(j *reject) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.to != nil {
		if r.mu.count++; r.most == 0 || r.mu.count <= r.most {
			// The receiver keeps the reject, and then its JSON, until the request ends.
			if err := r.account.Charge(2 * int64(len(j.raw)+len(j.value)+len(j.column)+len(j.reason))); err != nil {
				return fmt.Errorf("%w: keeping the rejected row of line %d: %w", ErrStopped, j.line, err)
			}
			r.to(Reject{j.number, j.line, j.column, j.value, j.reason, j.raw})
			return nil
		}
		return r.tooMany(j)
	}
	if r.mu.rows == nil {
		if err := r.open(); err != nil {
			return fmt.Errorf("%w: the rejects file: %w", ErrStopped, err)
		}
	}
	r.mu.count++
	_, err := r.mu.buffer.WriteString(j.raw + "\n")
	if err == nil {
		err = r.mu.csv.Write(strconv.FormatInt(j.number, 10), strconv.FormatInt(j.line, 10), j.column, j.value, j.reason)
	}
	if err != nil {
		return fmt.Errorf("%w: the rejects file: %w", ErrStopped, err)
	}
	if r.most > 0 && r.mu.count > r.most {
		return r.tooMany(j)
	}
	return nil
}

func (r *rejects) tooMany(j *reject) error {
	return fmt.Errorf("%w: more than %d rows were rejected, the last in line %d: %s. Raise --max-rejects to allow more",
		ErrStopped, r.most, j.line, j.because())
}

func (r *rejects) open() (err error) {
	if r.mu.rows, err = os.Create(r.path); err != nil {
		return err
	}
	r.mu.buffer = bufio.NewWriter(tty.NewWriter(r.mu.rows))
	if r.header != "" {
		if _, err := r.mu.buffer.WriteString(r.header + "\n"); err != nil {
			return err
		}
	}
	if r.mu.errors, err = os.Create(r.path + ".errors"); err != nil {
		return err
	}
	r.mu.csv = formats.NewCSVWriter(r.mu.errors, ',')
	r.mu.csv.LF = true
	return r.mu.csv.Write("row", "line", "column", "value", "reason")
}

func (r *rejects) total() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.count
}

// close ends both files. Without rejects it removes those of an earlier load, which would mislead.
func (r *rejects) close() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.to != nil {
		return nil
	}
	if r.mu.rows == nil {
		for _, path := range []string{r.path, r.path + ".errors"} {
			if info, err := os.Lstat(path); err == nil && info.Mode().IsRegular() { // Links, pipes and devices stay.
				_ = os.Remove(path)
			}
		}
		return nil
	}
	err := r.mu.buffer.Flush()
	for _, end := range []func() error{r.mu.rows.Sync, r.mu.rows.Close} {
		if e := end(); err == nil {
			err = e
		}
	}
	if r.mu.csv != nil && r.mu.errors != nil {
		for _, end := range []func() error{r.mu.csv.Flush, r.mu.errors.Close} {
			if e := end(); err == nil {
				err = e
			}
		}
	}
	if err != nil {
		return fmt.Errorf("%w: the rejects file %s: %w", ErrStopped, r.path, err)
	}
	return nil
}

// DefaultMaxRejects is the command's: a file of which so many rows can't be taken is probably not meant so.
const DefaultMaxRejects = 100
