package formats

import (
	"errors"
	"fmt"
	"io"
	"math"
	"os"

	"github.com/nodedb/nodedb/vnodes/base/sorter"
	"github.com/nodedb/nodedb/vnodes/disk"
)

// SpoolFile is a temporary file that is written once and then read at any offset. Close removes it.
type SpoolFile = sorter.File

// Spool creates the temporary files for input that arrives as a stream but can't be read as one: zip files, workbooks,
// Parquet, and any file that a table is created from. A nil Spool uses the operating system's temporary directory.
type Spool func() (SpoolFile, error)

// OpenReader reads a stream, and spools it only if its format requires that.
func (s Spool) OpenReader(name string, r io.Reader) (*Input, error) {
	return (&Input{Name: name, spool: s}).begin(r)
}

// Keep spools a whole stream, so that it can be read more than once.
func (s Spool) Keep(name string, r io.Reader) (*Input, error) {
	in := &Input{Name: name, spool: s}
	f, size, err := in.store(r)
	if err != nil {
		in.Close()
		return nil, fmt.Errorf("%w: %s: %w", ErrInput, name, err)
	}
	in.kept, in.Size = f, size
	return in.begin(io.NewSectionReader(f, 0, size))
}

// store copies a stream into a temporary file, which is removed when the input is closed.
func (in *Input) store(r io.Reader) (io.ReaderAt, int64, error) {
	create := in.spool
	if create == nil {
		create = createTemporary
	}
	f, err := create()
	if err != nil {
		return nil, 0, err
	}
	in.closes = append(in.closes, f.Close)
	size, err := io.Copy(f, r)
	return f, size, err
}

// CreateOptional creates a file that only saves time. In the operating system's temporary directory, it takes at most
// a quarter of the free space.
func (s Spool) CreateOptional() (SpoolFile, error) {
	if s != nil {
		return s()
	}
	usage, err := disk.Real().GetDiskUsage(os.TempDir())
	if err != nil {
		return nil, err
	}
	return createBounded(usage.AvailBytes / 4)
}

// temporary is a SpoolFile in the operating system's temporary directory.
type temporary struct {
	*os.File
	room    uint64
	removed bool
}

func createTemporary() (SpoolFile, error) { return createBounded(math.MaxUint64) }

func createBounded(room uint64) (SpoolFile, error) {
	f, err := os.CreateTemp("", "nodedb-load-")
	if err != nil {
		return nil, err
	}
	// Where an open file can be removed, a killed process leaves nothing behind.
	return &temporary{f, room, os.Remove(f.Name()) == nil}, nil
}

func (t *temporary) Write(b []byte) (int, error) {
	if uint64(len(b)) > t.room {
		return 0, errors.New("the temporary file has reached its share of the disk")
	}
	t.room -= uint64(len(b))
	return t.File.Write(b)
}

func (t *temporary) Close() error {
	if t.removed {
		return t.File.Close()
	}
	return errors.Join(t.File.Close(), os.Remove(t.Name()))
}
