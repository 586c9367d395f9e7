// Package load brings files into a table over the CQL binary protocol, pipelined, with every row accounted for: written, or in the rejects file with
// its reason. What the files mean is told by query/formats. It may import vnodes/types, query/client/cells, query/client/session, query/formats and query/wire. Start reading at RunFiles.
package load

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/nodedb/nodedb/query/formats"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// Errors of Run; what it returns wraps one of them, or the context's. Rejected rows are no error: see Summary.
var (
	ErrOptions = errors.New("load: invalid option")
	ErrInput   = errors.New("load: cannot read the input")
	ErrTable   = errors.New("load: cannot load into the table")
	ErrStopped = errors.New("load: stopped")
)

// CSV is the format of text with any delimiter: see package formats for the others.
const CSV = formats.CSV

// Bounds and defaults.
const (
	DefaultInFlight  = 512              // requests sent and not yet answered
	DefaultAttempts  = 12               // of one request, with the backoff below some 20 s
	DefaultTimeout   = 15 * time.Second // of one request
	DefaultBatchRows = 100              // rows of one partition in one request
	MaxHosts         = 16               // connections, one a host
	DefaultBytes     = 64 << 20         // of rows sent and not yet acknowledged, with their text; one request may be over it alone

	firstBackoff = 25 * time.Millisecond // doubles with each attempt, up to
	lastBackoff  = 3 * time.Second
	stopGrace    = 3 * time.Second // for requests in flight when a load is stopped
	localQuorum  = 6               // consistency by default: LOCAL_QUORUM
	allReplicas  = 5               // the consistency level ALL
)

var (
	// MaxBatchBytes bounds the values in one batch; Cassandra refuses batches over 50 KiB.
	MaxBatchBytes = sizes.Vary("load.MaxBatchBytes", 16<<10, 64)
	windowRows    = sizes.Vary("load.windowRows", 1024, 2) // rows looked at together for their partitions
	windowBytes   = sizes.Vary("load.windowBytes", 4<<20, 128)
)

// rowTextBytes bounds a row's text, except in an upload. A stored row has up to 32 MiB, and JSON takes up to six
// characters for a byte.
var rowTextBytes = 256 << 20

// Options of Run. Table and one of File and Input must be given.
type Options struct {
	Hosts    []string // HOST or HOST:PORT to begin with; default 127.0.0.1
	Single   bool     // do not ask the first host for others
	Table    string   // KEYSPACE.TABLE, in double quotes where case matters
	Database string   // the database that has Table, which is then [SCHEMA.]TABLE
	File     string   // path, or - for standard input
	Input    io.Reader
	Name     string // of Input, for its format and messages; default File
	// Spool creates the temporary files that Input may need; nil: in the temporary directory.
	Spool formats.Spool

	// What is known about the file and its values; the rest is found out.
	Format     formats.Format
	Delimiter  byte
	Encoding   string
	Charset    string // see formats.Options
	Escape     formats.Escape
	Sheet      string            // of a workbook
	Decimal    byte              // '.' or ','
	Dates      map[string]string // as formats.ParseDates gives them
	Columns    []string          // names in the order of the fields; "" or "-" skips one
	Header     formats.Header    // with HeaderNo and without Columns the fields are the table's columns, in its order
	Quote      byte              // these six as in formats.Options
	KeepSpaces bool
	HeaderLine int64
	HeaderEnd  int64
	LastLine   int64
	ShortRows  *bool
	// Unknown names in the header are skipped; else they are an error before anything is written. NDJSON: unknown members are skipped; else
	// the row is rejected.
	SkipUnknown bool
	// Null is text that means null. In quotes it is an ordinary text for columns of text. An empty field is null, too, for columns that are
	// not text. nil: an empty field is null everywhere, unless it is in quotes, and so are NA and the like.
	Null      *string
	SkipNulls bool // a null leaves the stored value
	Overwrite bool // a line may replace an earlier line with its key, and a row of a database
	Resume    bool // complete a load that has stopped
	// Derive adds columns to CSV and TSV. It is called once with the names of the fields and gives the names it adds (which replace fields of
	// these names) and a function that gives their values for a record. An error rejects the row. The record is reused.
	Derive func(header []string) (names []string, values func(record []string) ([]string, error))
	TTL    int32 // seconds; 0: none
	Skip   int64 // data rows to skip at the beginning

	Create bool     // make the table from the file
	Key    []string // of that table, the first one is the partition key; none: AskKey, or else the number of the row
	AskKey func(candidates []string) ([]string, error)
	Snake  bool // name its columns in snake case
	DryRun bool // write nothing; Summary.Preview shows what would be

	Rejects     string        // path; default the file's with .rejects added, stdin.rejects for standard input
	Rejected    func(Reject)  // gets the rejects, one at a time, instead of the files
	MaxRejects  int64         // more of them end the load; 0: any number
	InFlight    int           // requests; default DefaultInFlight
	Bytes       int           // of rows in flight; default DefaultBytes
	Attempts    int           // of one request; default DefaultAttempts
	BatchRows   int           // default DefaultBatchRows; 1: no batches
	SplitFrom   int64         // bytes of a file, from which an empty ordered table is split first; default DefaultSplitFrom
	Checkpoint  int64         // bytes of rows between checkpoints; default checkpointBytes or sortedBytes
	Linger      time.Duration // before counters are resumed; default incrementTimeout
	Consistency uint16        // default LOCAL_QUORUM
	Connect     wire.ClientOptions
	Dial        func(ctx context.Context, addr string, o wire.ClientOptions) (Conn, error) // default wire.Dial
	lent        bool                                                                       // Dial was given: the connections are somebody else's
	Progress    io.Writer                                                                  // gets a progress bar, if it is a tty.Writer on a terminal
	Now         func() time.Time                                                           // default time.Now; for write timestamps

	account *budget.Account      // of the request; nil: no limit
	stdin   io.Reader            // for the file -
	like    *formats.Conventions // of the file whose rejects are loaded
}

// Conn is one connection to one node, as *wire.Client is.
type Conn interface {
	Send(req wire.Request, done func(wire.Response, error)) error
	Query(ctx context.Context, cql string, p *wire.Params) (*wire.Result, error)
	Prepare(ctx context.Context, cql string) (*wire.Prepared, error)
	Done() <-chan struct{}
	Close() error
}

var _ Conn = (*wire.Client)(nil)

// Summary of a load. Rows + Rejects + Skipped is every record that was read, apart from the header and Options.Skip.
type Summary struct {
	Table       string   `json:"table"`
	Rows        int64    `json:"rows"`              // acknowledged
	Resumed     int64    `json:"resumed,omitempty"` // of these, the rows that were not sent again
	Rejects     int64    `json:"rejects"`
	Overwritten int64    `json:"overwritten"`            // rows that replaced other values of this load, without Overwrite
	Rounded     int64    `json:"rounded"`                // values that are stored with less precision than the file has
	RejectsFile string   `json:"rejects_file,omitempty"` // "" without rejects
	Seconds     float64  `json:"seconds"`
	RowsPerSec  float64  `json:"rows_per_second"`
	Bytes       int64    `json:"bytes"` // read, as stored
	Requests    int64    `json:"requests"`
	Retries     int64    `json:"retries"`
	Hosts       int      `json:"hosts"`             // connected at the end
	Preview     *Preview `json:"preview,omitempty"` // of a dry run
	Notes       []string `json:"notes,omitempty"`   // how the file was understood, where it isn't plain

	Skipped      int64          `json:"skipped"` // records that cannot be rows, such as titles
	SkippedLines []formats.Skip `json:"skipped_lines,omitempty"`

	FullName string `json:"full_name,omitempty"` // DATABASE.SCHEMA.TABLE, for a load into a database
}

// String is the line for people.
func (s Summary) String() string {
	line := fmt.Sprintf("%s: %d rows, %d rejects, %.1f s, %.0f rows/s",
		cmp.Or(s.FullName, s.Table), s.Rows, s.Rejects, s.Seconds, s.RowsPerSec)
	if s.Resumed > 0 {
		line += "; " + formats.Counted(s.Resumed, "row") + " had been loaded before"
	}
	if s.Overwritten > 0 {
		line += "; " + formats.Counted(s.Overwritten, "row") + " overwritten"
	}
	if s.Rounded > 0 {
		line += "; " + formats.Counted(s.Rounded, "value") + " rounded"
	}
	if s.RejectsFile != "" {
		line += fmt.Sprintf(" (rejects in %s, reasons in %s)", s.RejectsFile, s.RejectsFile+".errors")
	}
	const shown = 8
	for i, skip := range s.SkippedLines {
		switch i {
		case 0:
			line += fmt.Sprintf("; %s skipped: %s", formats.Counted(s.Skipped, "record"), skip)
		case shown:
			return line + ", and more, which --json lists"
		default:
			line += ", " + skip.String()
		}
	}
	return line
}

// open checks the options and opens the input.
func (l *loader) open() (err error) {
	if l.name, err = l.o.complete(); err != nil {
		return err
	}
	l.keyspace, l.table, l.started = l.name.Keyspace(), l.name.Name, time.Now()
	if l.in, err = l.o.open(); err != nil {
		return fmt.Errorf("%w: %w", ErrInput, err)
	}
	if err = l.useOrigin(); err != nil {
		l.in.Close()
		return fmt.Errorf("%w: %w", ErrInput, err)
	}
	return nil
}

// complete fills defaults in and checks the rest.
func (o *Options) complete() (name dbname.Table, err error) {
	if name, err = dbname.ParseTable(o.Database, o.Table); err != nil {
		return name, fmt.Errorf("%w: %w", ErrOptions, err)
	}
	if name.Database != "" || o.Database != dbname.Default { // the name may have a database of its own
		o.Database = name.Database
	}
	if o.File == "" && o.Input == nil {
		return name, fmt.Errorf("%w: specify a file, or - for standard input", ErrOptions)
	}
	if len(o.Key) > 0 && !o.Create {
		return name, fmt.Errorf("%w: --key requires --create", ErrOptions)
	}
	o.Name = cmp.Or(o.Name, o.File)
	if len(o.Hosts) == 0 {
		o.Hosts = []string{"127.0.0.1"}
	}
	if err := o.completeFormat(); err != nil {
		return name, err
	}
	o.InFlight, o.Attempts = cmp.Or(o.InFlight, DefaultInFlight), cmp.Or(o.Attempts, DefaultAttempts)
	o.BatchRows, o.Consistency = cmp.Or(o.BatchRows, DefaultBatchRows), cmp.Or(o.Consistency, localQuorum)
	o.Bytes = int(min(int64(cmp.Or(o.Bytes, DefaultBytes)), o.account.Limit()/8))
	if o.Now == nil {
		o.Now = time.Now
	}
	o.Connect.Direct = true // a driver's times around 1970 are taken for milliseconds
	o.Connect.Timeout = cmp.Or(o.Connect.Timeout, DefaultTimeout)
	if o.lent = o.Dial != nil; !o.lent {
		o.Dial = func(ctx context.Context, addr string, c wire.ClientOptions) (Conn, error) {
			return wire.Dial(ctx, addr, c)
		}
	}
	o.Rejects = cmp.Or(o.Rejects, rejectsPath(o.Name))
	if o.Rejects == o.File {
		return name, fmt.Errorf("%w: the rejects file would overwrite %s", ErrOptions, o.File)
	}
	return name, nil
}

func (o *Options) completeFormat() error {
	switch o.Format {
	case "", formats.CSV, formats.TSV:
	case formats.DynamoDB:
		if o.Create || o.Columns != nil || o.Derive != nil {
			return fmt.Errorf("%w: the format dynamodb takes no --create or --columns: create the table with CreateTable", ErrOptions)
		}
	case formats.NDJSON:
		if o.Derive != nil {
			return fmt.Errorf("%w: derived columns are supported only for csv and tsv", ErrOptions)
		}
	default:
		return fmt.Errorf("%w: unknown format %q: expected csv, tsv, ndjson or dynamodb", ErrOptions, o.Format)
	}
	if o.Delimiter == '"' || o.Delimiter != 0 && o.Delimiter == o.Quote || o.Delimiter == '\n' || o.Delimiter == '\r' {
		return fmt.Errorf("%w: %q cannot be the delimiter", ErrOptions, o.Delimiter)
	}
	return nil
}

// given are the decisions about values.
func (o *Options) given() formats.Given {
	return formats.Given{Null: o.Null, Decimal: o.Decimal, Dates: o.Dates}
}

func (o *Options) open() (*formats.Input, error) {
	switch {
	case o.Input != nil && o.Create:
		return o.Spool.Keep(o.Name, o.Input)
	case o.Input != nil:
		return o.Spool.OpenReader(o.Name, o.Input)
	case o.Create && o.File == "-":
		return formats.Keep("standard input", o.stdin)
	case o.File == "-":
		return formats.OpenReader("standard input", o.stdin)
	}
	if o.Create && !isRegular(o.File) { // a named pipe
		f, err := os.Open(o.File)
		if err != nil {
			return nil, err
		}
		defer func() { _ = f.Close() }()
		return formats.Keep(o.File, f)
	}
	return formats.OpenFile(o.File)
}

func rejectsPath(name string) string {
	if name == "-" || name == "" {
		return "stdin.rejects"
	}
	return name + ".rejects"
}

// quote writes a CQL identifier.
func quote(name string) string { return `"` + strings.ReplaceAll(name, `"`, `""`) + `"` }
