package load

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"time"
	"uuid"

	"github.com/cespare/xxhash/v2"
)

// progress is what a load must know to go on. Rows are numbered through all files. See "Resuming" in DESIGN.md.
type progress struct {
	Load    uint64             `json:",omitzero"` // a hash of the files and the options
	Seed    uuid.UUID          `json:",omitzero"` // of hidden keys
	Began   time.Time          `json:",omitzero"`
	Table   []byte             `json:",omitzero"` // its id
	Once    bool               `json:",omitzero"` // a second load would add or reject the rows that were written
	Settled int64              `json:",omitzero"` // the rows up to this one are written or rejected
	Refused map[int64]string   `json:",omitzero"` // the reasons for the rejects that the file alone doesn't show
	Keys    map[int64][][]byte `json:",omitzero"` // that the table has generated
}

// journal is the file FILE.resume. Each of its lines is a progress in JSON, which adds to the lines before it.
type journal struct {
	progress           // as it was when this run began
	file      *os.File // nil for a pipe, and in a folder that is read-only
	resumed   bool     // an earlier run has begun the file
	wrote     bool     // this run may have written rows
	generates bool     // and their keys
}

// readJournal returns nil if there is none.
func readJournal(path string) (*progress, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, nil // Without a journal, a load is resumed only where that is harmless.
	}
	defer func() { _ = f.Close() }()
	var p progress
	for lines := bufio.NewReader(f); err == nil; {
		var line []byte
		line, err = lines.ReadBytes('\n')
		settled := p.Settled
		if json.Unmarshal(line, &p) == nil && p.Settled != settled { // A crash may have left half a line.
			maps.DeleteFunc(p.Keys, func(row int64, _ [][]byte) bool { return row <= p.Settled })
		}
	}
	if err != io.EOF {
		return nil, err
	}
	return &p, nil
}

// fingerprint changes with the bytes of the files, and with each option that affects the rows.
func (l *loader) fingerprint() (uint64, error) {
	o, hash := &l.o, xxhash.New()
	err := json.NewEncoder(hash).Encode([]any{l.name, l.stmt.cql, l.file.Conventions(), o.Columns, o.Null, o.Decimal, o.Dates, o.Sheet,
		o.Encoding, o.Header, o.HeaderLine, o.HeaderEnd, o.LastLine, o.Skip, o.SkipUnknown, o.SkipNulls, o.Overwrite, o.Create, o.Key})
	for _, name := range l.files {
		f, openErr := os.Open(name)
		if openErr != nil {
			return 0, openErr
		}
		_, readErr := io.Copy(hash, f)
		err = errors.Join(err, readErr, f.Close())
	}
	return hash.Sum64(), err
}

func (l *loader) tableID(ctx context.Context, conn Conn) ([]byte, error) {
	rows, err := l.schemaRows(ctx, conn, "SELECT id FROM system_schema.tables")
	if len(rows) == 0 {
		return nil, err
	}
	return rows[0][0], err
}

// openJournal continues the journal of an earlier run, or begins one. It refuses what could not give the table of an
// undisturbed load.
func (l *loader) openJournal(ctx context.Context, conn Conn) (err error) {
	j, path := &journal{Seed: uuid.NewV4(), Began: l.o.Now()}, l.files[0]+".resume"
	l.empty = l.o.Create && !l.exists || l.isEmpty(ctx, conn)
	if l.journal = j; l.o.Input != nil || !isRegular(l.files[0]) {
		return l.checkResumable()
	}
	old, readErr := readJournal(path)
	id, idErr := l.tableID(ctx, conn)
	j.Load, err = l.fingerprint()
	if err = cmp.Or(err, readErr, idErr); err != nil {
		return fmt.Errorf("%w: %w", ErrInput, err)
	}
	sameTable := old != nil && (old.Table == nil || string(old.Table) == string(id))
	switch {
	case old == nil, l.empty && old.Settled > 0: // The table has been truncated.
	case old.Table == nil && !l.exists: // That load has written nothing.
		j.resumed = l.o.Resume
	case l.o.Resume && sameTable && old.Load == j.Load:
		j.progress, j.resumed = *old, true
		j.file, err = os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
		return err
	case l.empty && (l.o.Resume || !l.counters): // A counter's first increments may still be in flight.
	case l.o.Resume:
		return fmt.Errorf("%w %s: the files, the flags or the table have changed since the load stopped. Resume it with "+
			"the same ones, or remove its rows from the table, delete %s and load again", ErrTable, l.name, path)
	case sameTable && old.Once:
		return fmt.Errorf("%w %s: an earlier load has stopped, and its rows would be added twice or rejected: "+
			"pass --resume, or delete %s to load them again", ErrTable, l.name, path)
	}
	if err := l.checkResumable(); err != nil {
		return err
	}
	_ = os.Remove(path) // Another load may still append to it.
	j.file, _ = os.OpenFile(path, os.O_WRONLY|os.O_APPEND|os.O_CREATE|os.O_EXCL, 0o600)
	return j.record(j.progress)
}

// checkResumable refuses to resume without a journal, unless loading all rows again is harmless.
func (l *loader) checkResumable() error {
	switch {
	case !l.o.Resume || l.journal.resumed || l.journal.wrote:
	case l.exists:
		return fmt.Errorf("%w %s: the table exists, and no stopped load of %s is recorded: omit --create", ErrTable, l.name, l.in.Name)
	case l.generatesKeys() && !l.empty:
		return fmt.Errorf("%w %s: no stopped load of %s is recorded, and the table generates its keys, so rows could be "+
			"added twice. Remove the rows that were loaded, if any, and load without --resume", ErrTable, l.name, l.in.Name)
	}
	return nil
}

// record appends a line. What prevents duplicate rows is synced. It is safe for concurrent use.
func (j *journal) record(p progress) error {
	if j.file == nil {
		return nil
	}
	line, err := json.Marshal(p)
	if err == nil {
		_, err = j.file.Write(append([]byte{'\n'}, line...))
	}
	if err == nil && (p.Once || p.Keys != nil) {
		err = j.file.Sync()
	}
	return err
}

// close removes the journal of a load that is complete or has not begun. It adds the next step to the load's error.
func (j *journal) close(err error) error {
	if j == nil {
		return err
	}
	if j.file != nil {
		_ = j.file.Close() // Each line has been written.
		if err == nil || !j.wrote && !j.resumed {
			err = errors.Join(err, os.Remove(j.file.Name()))
		}
	}
	switch {
	case err != nil && j.generates && j.file == nil:
		return fmt.Errorf("%w. The loaded rows have generated keys: delete them before you load the input again", err)
	case j.wrote && errors.Is(err, ErrStopped):
		return fmt.Errorf("%w. To complete the load, run the same command with --resume", err)
	}
	return err
}
