// Package formats reads and writes tabular files: CSV, JSON, Parquet and spreadsheets. It detects a file's compression,
// delimiter, quoting and header row, and the number and date format of each column. Ambiguous input is an
// error that names the option which resolves it. The package may import query/postgres, vnodes/types and
// vnodes/base. Start reading at Open, then Decide.
package formats

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// Errors of this package; what it returns wraps one of them.
var (
	ErrInput  = errors.New("cannot read the input")
	ErrOption = errors.New("invalid option")
	ErrDoubt  = errors.New("the input is ambiguous")
)

// Format of a file.
type Format string

// The formats. The empty one is found out.
const (
	CSV    Format = "csv" // any delimiter
	TSV    Format = "tsv"
	NDJSON Format = "ndjson" // also one array of objects, alone or in an object
)

// Header says what the first row of CSV or TSV is.
type Header uint8

// The kinds of header.
const (
	HeaderAuto  Header = iota // names the columns, unless Options.Columns does: then it is data
	HeaderYes                 // names the columns; with Options.Columns it is skipped
	HeaderNo                  // data
	HeaderGuess               // a header if it has nothing but names of columns
)

// Options say what is known about a file; the rest is found out.
type Options struct {
	Format    Format
	Delimiter byte
	Encoding  string   // a name as on web pages: windows-1252
	Charset   string   // the encoding that the input's sender has labelled it with; Encoding overrides it
	Escape    Escape   // how quotes and ends of lines inside fields are written
	Columns   []string // names of the fields, in order
	Header    Header
	Sheet     string                                  // of a workbook
	Known     func(name string) (column int, ok bool) // the table's column of a field's name; nil: there is no table yet

	Quote      byte  // around fields: " or '
	KeepSpaces bool  // after delimiters; otherwise they are dropped if the header has them too
	HeaderLine int64 // the header's line; 0: it is looked for
	HeaderEnd  int64 // the last line before the data, if units or the like follow the header
	LastLine   int64 // of the table, or ToTheEnd; 0: it is looked for
	ShortRows  *bool // whether fields that a row lacks at its end are null; nil: if many rows lack some

	// Rejects says that the input has the rejected rows of a file with these conventions. The options that describe
	// that file's bytes and lines then have no effect.
	Rejects *Conventions

	// RowBytes bounds one row of text. The default is MaxRowBytes.
	RowBytes int

	// Context ends the reading, and carries the memory account (budget.From) that it is charged to; nil: neither.
	Context context.Context

	// Evidence that all readings of one input share.
	backslashes *backslashes
}

// File is an input that was looked at. Its rows are read once; those of its sample as often as one likes.
type File struct {
	Format Format
	Names  []string // from the header, or Options.Columns; nil if there is neither
	Header string   // the header's line as it is, or ""
	Notes  []string // what is told to people: what was understood that clean files don't need

	HeaderDoubt error // the question to ask unless something else shows that Header has names, or nil

	input   *Input
	o       *Options
	dialect Dialect
	sample  []byte // the first rows, as UTF-8
	whole   bool   // the sample is everything
	rest    io.Reader
	lines   int64 // before the sample
	skip    int64 // the last line before the data
	last    int64 // the table's last line; 0: the file's
	width   int   // fields of the header
	unnamed int   // of those, at its end
	short   bool  // many rows have fewer
	held    *reserved
	end     byte // of a row
	strict  bool // every field is in quotes, so "" says no more than nothing
	losses  map[string]*loss
	nulled  map[string]*loss // by the word that was read as null
	sheet   *sheetReader     // of a workbook, or nil

	openEnded *shape // the header of a table that goes on beyond the sample, and may end before the file does
	nullRows  bool   // see KeepNullRows
	unloaded  bool   // a workbook as Writer left it: a header, and then nothing but data

	header      *shape      // its first row, or nil
	nextHeader  int64       // the line of a second table's header, or 0
	unitsLine   int64       // the line below the header that has units, or 0
	quotesTexts bool        // every text is in quotes, as R writes them, so that NA without quotes is none
	decided     Conventions // what Study.Decide has found
	skipped     int64       // see Skipped
	skips       []Skip

	wrapper   *outline // the JSON object that has the rows in a member, or nil
	unwrapped bool     // wrapper has been looked for
}

// SampleBytes is how much of an input is looked at before its first row is read.
var SampleBytes = sizes.Vary("formats.SampleBytes", 1<<20, 4<<10)

// Open looks at an input.
func Open(in *Input, o Options) (*File, error) {
	o.backslashes = &backslashes{}
	if o.Rejects != nil {
		o.Format, o.Encoding, o.Charset, o.Sheet = o.Rejects.Format, "", "", ""
		o.HeaderLine, o.HeaderEnd, o.LastLine = 0, 0, min(o.LastLine, 0)
	}
	return openFile(in, o, &reserved{})
}

func openFile(in *Input, o Options, held *reserved) (*File, error) {
	if o.Context == nil {
		o.Context = context.Background()
	}
	f := &File{input: in, o: &o, held: held}
	if in.Origin != "" {
		f.lines = 1
	}
	if err := f.open(); err != nil {
		return nil, fmt.Errorf("%s: %w", in.Name, err)
	}
	return f, nil
}

func (f *File) open() error {
	if f.input.zstd != nil {
		if err := f.input.openZstd(f.input.zstd, budget.From(f.o.Context)); err != nil {
			return err
		}
	}
	if f.o.Sheet != "" && f.input.book == nil {
		f.note("--sheet has no effect, because the file is no workbook")
	}
	if f.input.parquet != nil {
		return f.openParquet()
	}
	if f.input.book != nil {
		if err := f.openSheet(); err != nil {
			return err
		}
	}
	if err := f.openSample(); err != nil {
		return err
	}
	if err := f.scanText(); err != nil {
		return err
	}
	f.Format = f.o.Format
	if f.input.book != nil {
		f.Format = CSV
	} else if f.Format == "" {
		f.Format = formatOf(f.input.Name, f.sample)
	}
	if f.sheet == nil && f.o.Rejects == nil && (f.o.Format == "" || f.Format == NDJSON) {
		if err := checkBeforeJSON(f.sample); err != nil {
			return err
		}
	}
	switch f.Format {
	case CSV, TSV:
		return f.openText()
	case NDJSON:
		return nil
	}
	return fmt.Errorf("%w: unknown format %q: expected csv, tsv or ndjson", ErrOption, f.Format)
}

// formatOf tells the format by what the text begins with, then by the name.
func formatOf(name string, text []byte) Format {
	if looksJSON(text) {
		return NDJSON
	}
	base := strings.ToLower(filepath.Base(name))
	for _, ending := range []string{".rejects", ".gz", ".zst", ".zip"} {
		base = strings.TrimSuffix(base, ending)
	}
	switch filepath.Ext(base) {
	case ".tsv", ".tab":
		return TSV
	case ".json", ".jsonl", ".ndjson":
		return NDJSON
	}
	return CSV
}

// Describe tells how the file is written.
func (f *File) Describe() string {
	if f.Format == NDJSON {
		return "JSON"
	}
	if f.Format == Parquet {
		return "Parquet"
	}
	names := map[byte]string{',': "commas", ';': "semicolons", '\t': "tabs", '|': "bars"}
	between := names[f.dialect.Delimiter]
	if between == "" {
		between = strconv.QuoteRune(rune(f.dialect.Delimiter))
	}
	text := "CSV with " + between
	if f.sheet != nil {
		text = "the sheet " + clip(f.o.Sheet) + " of a workbook"
	}
	if f.dialect.Escape != EscapeNone && f.dialect.Escape != EscapeAuto {
		text += ", escape style " + string(f.dialect.Escape)
	}
	if f.dialect.Quote == '\'' {
		text += ", single quotes"
	}
	if f.Header != "" {
		text += ", header: " + clip(f.Header)
	}
	return text
}

// Reopen opens the same input again, from its beginning. The file is nil if the input can be read only once.
func (f *File) Reopen() (again *File, done func(), err error) { return f.reopenWith(*f.o) }

func (f *File) reopenWith(o Options) (again *File, done func(), err error) {
	in, err := f.input.again()
	if in == nil || err != nil {
		return nil, nil, err
	}
	if again, err = openFile(in, o, f.held); err != nil {
		in.Close()
		return nil, nil, err
	}
	again.Names = f.Names
	return again, in.Close, nil
}

// isSheet reports whether the text is what sheetReader makes of a workbook.
func (f *File) isSheet() bool { return f.sheet != nil || f.o.Rejects != nil && f.o.Rejects.Sheet }

// Whole says whether the sample has every row.
func (f *File) Whole() bool { return f.whole }

func (f *File) note(format string, args ...any) {
	if note := fmt.Sprintf(format, args...); !slices.Contains(f.Notes, note) {
		f.Notes = append(f.Notes, note)
	}
}

// Doubt is an ErrDoubt with the answers that resolve it. A command on a terminal offers them, and loads again.
type Doubt struct {
	Question string
	Choices  []Choice
}

// Choice is one answer to a Doubt: the value of an option, and what choosing it means.
type Choice struct {
	Option, Value string
	Meaning       string
}

// Error names the flag for each answer.
func (d *Doubt) Error() string {
	texts := make([]string, len(d.Choices))
	for i, c := range d.Choices {
		value := c.Value
		if len(value) == 1 && !strings.ContainsAny(value, ".,0123456789") { // The shell requires quotes around most signs.
			value = strconv.Quote(value)
		}
		texts[i] = fmt.Sprintf("--%s %s if %s", c.Option, value, c.Meaning)
	}
	return fmt.Sprintf("%v: %s: pass %s", ErrDoubt, d.Question, strings.Join(texts, ", or "))
}

// Unwrap returns ErrDoubt.
func (d *Doubt) Unwrap() error { return ErrDoubt }
