package formats

import (
	"archive/zip"
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/klauspost/compress/gzip"

	"github.com/nodedb/nodedb/query/formats/xlsx"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// MaxWindow bounds the memory that a .zst file may ask for.
const MaxWindow = 128 << 20

// readBytes is the size of one read of an input.
var readBytes = sizes.Vary("formats.readBytes", 64<<10, 64)

// OriginMark begins the first line of a file of rejected rows. The rest of that line has at most maxOrigin bytes.
const OriginMark, maxOrigin = "# nodedb load reads these rejects by this line: ", 16 << 20

// Input is where bytes come from, decompressed.
type Input struct {
	Name string
	Size int64        // bytes as stored; 0 when unknown
	Read atomic.Int64 // of them

	Origin string // what follows OriginMark in the first line, which is then no part of the text

	r      io.Reader
	path   string      // of a file that can be read again, or ""
	kept   io.ReaderAt // the Size bytes of a stream that can be read again, or nil
	spool  Spool
	zstd   *bufio.Reader // compressed bytes, until Open knows the memory account
	closes []func() error

	parquet  *io.SectionReader // a Parquet file, or nil
	book     *zip.Reader       // a workbook, whose sheet is still to be chosen, or nil
	bookSize int64
}

// Close ends the reading.
func (in *Input) Close() {
	for i := len(in.closes) - 1; i >= 0; i-- {
		_ = in.closes[i]()
	}
	in.closes = nil
}

// OpenFile opens a file, or standard input for -, and decompresses it if its first bytes say so.
func OpenFile(file string) (*Input, error) {
	if file == "-" {
		return OpenReader("standard input", os.Stdin)
	}
	f, err := os.Open(file)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInput, err)
	}
	in := &Input{Name: file, closes: []func() error{f.Close}}
	if info, err := f.Stat(); err == nil && info.Mode().IsRegular() {
		in.Size, in.path = info.Size(), file
	}
	return in.begin(f)
}

// OpenReader takes bytes from a reader, which can be read once.
func OpenReader(name string, r io.Reader) (*Input, error) { return (&Input{Name: name}).begin(r) }

// Keep takes bytes from a reader into a temporary file, so that they can be read again.
func Keep(name string, r io.Reader) (*Input, error) { return Spool(nil).Keep(name, r) }

func (in *Input) begin(r io.Reader) (*Input, error) {
	if err := in.decompress(r); err != nil {
		in.Close()
		return nil, fmt.Errorf("%w: %s: %w", ErrInput, in.Name, err)
	}
	return in, nil
}

// Text returns the decompressed bytes of an input that is read without Open.
func (in *Input) Text() (io.Reader, error) {
	if in.parquet != nil || in.book != nil {
		return nil, fmt.Errorf("%w: %s is not a text file", ErrInput, in.Name)
	}
	if in.zstd != nil {
		if err := in.openZstd(in.zstd, nil); err != nil {
			return nil, err
		}
	}
	return in.r, nil
}

// countingReader counts what is read from the file, for the progress bar.
type countingReader struct {
	r    io.Reader
	read *atomic.Int64
}

func (c countingReader) Read(b []byte) (int, error) {
	n, err := c.r.Read(b)
	c.read.Add(int64(n))
	return n, err
}

func (in *Input) decompress(r io.Reader) error {
	buffered := bufio.NewReaderSize(countingReader{r, &in.Read}, readBytes)
	magic, err := buffered.Peek(4)
	if err != nil && err != io.EOF {
		return err
	}
	in.r = buffered
	switch {
	case bytes.HasPrefix(magic, []byte{0x1F, 0x8B}):
		z, err := gzip.NewReader(buffered)
		if err != nil {
			return err
		}
		in.r = z
	case bytes.Equal(magic, []byte{0x28, 0xB5, 0x2F, 0xFD}):
		in.zstd = buffered
	case string(magic) == "PK\x03\x04":
		return in.unzip(buffered)
	case string(magic) == "PAR1", string(magic) == "PARE" && isEncryptedParquet(buffered):
		f, size, err := in.seekable(buffered)
		in.parquet = io.NewSectionReader(f, 0, size)
		return err
	case string(magic) == "\xD0\xCF\x11\xE0":
		return errors.New("workbooks in Excel's format from before 2007 (.xls) are not supported: " +
			"save the file as .xlsx or CSV")
	case string(magic) == "%PDF":
		return errors.New("PDF files are not supported: export the table as CSV or .xlsx")
	case string(magic) == OriginMark[:4], string(magic) == utf8Mark+OriginMark[:1]:
		return in.readOrigin(buffered)
	}
	return nil
}

// readOrigin takes the first line off the input if it has OriginMark. A spreadsheet may have added delimiters to it.
func (in *Input) readOrigin(r *bufio.Reader) error {
	line := bufio.NewReader(io.LimitReader(r, maxOrigin))
	text, err := line.ReadString('\n')
	in.r = io.MultiReader(line, r)
	if origin, ok := strings.CutPrefix(strings.TrimPrefix(text, utf8Mark), OriginMark); ok {
		in.Origin = strings.TrimRight(origin, ",;\t \r\n")
	} else {
		in.r = io.MultiReader(strings.NewReader(text), in.r)
	}
	if err == io.EOF {
		return nil
	}
	return err
}

// unzip opens the one file in a zip. Its directory is at the end, so what comes by a pipe is kept in a temporary file.
func (in *Input) unzip(r io.Reader) error {
	f, size, err := in.seekable(r)
	if err != nil {
		return err
	}
	z, err := openZip(f, size)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(z.File, func(m *zip.File) bool { return m.Name == xlsx.MainPart || m.Name == xlsx.RootPart }) {
		in.book, in.bookSize = z, size
		return nil
	}
	var found []*zip.File
	var names []string
	for _, m := range z.File {
		base := path.Base(m.Name)
		if !m.FileInfo().IsDir() && !strings.HasPrefix(base, ".") && !strings.HasPrefix(m.Name, "__MACOSX/") {
			found, names = append(found, m), append(names, m.Name)
		}
	}
	switch {
	case len(found) == 0:
		return errors.New("the zip archive contains no files")
	case z.File[0].Name == "mimetype":
		return errors.New("OpenDocument files are not supported: save the file as .xlsx or CSV")
	case len(found) > 1:
		return fmt.Errorf("the zip archive contains %d files: extract it and name the files to load: %s",
			len(found), strings.Join(names[:min(len(names), 8)], ", "))
	}
	member, err := found[0].Open()
	if err != nil {
		return err
	}
	in.closes = append(in.closes, member.Close)
	in.r = member
	return nil
}

// seekable gives the input as a file that can be read anywhere.
func (in *Input) seekable(r io.Reader) (io.ReaderAt, int64, error) {
	if in.kept != nil {
		in.Read.Store(in.Size)
		return in.kept, in.Size, nil
	}
	if in.path != "" {
		f, err := os.Open(in.path)
		if err != nil {
			return nil, 0, err
		}
		in.closes = append(in.closes, f.Close)
		in.Read.Store(in.Size)
		return f, in.Size, nil
	}
	return in.store(r)
}

// again opens the same file anew; nil if it can't be.
func (in *Input) again() (*Input, error) {
	if in.kept != nil {
		next := &Input{Name: in.Name, Size: in.Size, kept: in.kept, spool: in.spool}
		return next.begin(io.NewSectionReader(in.kept, 0, in.Size))
	}
	if in.path == "" {
		return nil, nil
	}
	return OpenFile(in.path)
}

// samplePause ends the sample of a pipe that has given rows and pauses, so that `tail -f` into a load holds no rows back.
const samplePause = 300 * time.Millisecond

// sampleOf reads the beginning of an input, and says whether that is all of it.
func sampleOf(in *Input) (sample []byte, rest io.Reader, whole bool, err error) {
	if in.path != "" || in.kept != nil || in.book != nil {
		sample = make([]byte, SampleBytes)
		n, err := io.ReadFull(in.r, sample)
		if err == io.EOF || err == io.ErrUnexpectedEOF {
			return sample[:n], in.r, true, nil
		}
		return sample[:n], in.r, false, err
	}
	a := &ahead{r: in.r, got: make(chan chunk, 1)}
	for len(sample) < SampleBytes {
		a.ask()
		var pause <-chan time.Time
		if bytes.Count(sample, []byte{'\n'}) > 1 {
			pause = time.After(samplePause)
		}
		select {
		case c := <-a.got:
			a.asked = false
			sample = append(sample, c.b...)
			switch {
			case c.err == io.EOF:
				return sample, a, true, nil
			case c.err != nil && len(sample) == 0, errors.Is(c.err, errEncoding):
				return nil, nil, false, c.err
			case c.err != nil:
				a.err = c.err
				return sample, a, false, nil
			}
		case <-pause:
			return sample, a, false, nil
		}
	}
	return sample, a, false, nil
}

// ahead reads with one goroutine at a time, which may still wait for the input when the sample is over: its chunk comes first then.
type ahead struct {
	r     io.Reader
	got   chan chunk
	asked bool
	left  []byte
	err   error
}

type chunk struct {
	b   []byte
	err error
}

func (a *ahead) ask() {
	if a.asked {
		return
	}
	a.asked = true
	go func() {
		var c chunk
		defer func() { a.got <- c }()
		defer budget.Recover(&c.err, "reading a file")
		b := make([]byte, readBytes)
		n, err := a.r.Read(b)
		c = chunk{b[:n], err}
	}()
}

func (a *ahead) Read(p []byte) (int, error) {
	if a.asked {
		c := <-a.got
		a.asked, a.left, a.err = false, c.b, c.err
	}
	switch {
	case len(a.left) > 0:
		n := copy(p, a.left)
		a.left = a.left[n:]
		return n, nil
	case a.err != nil:
		return 0, a.err
	}
	return a.r.Read(p)
}
