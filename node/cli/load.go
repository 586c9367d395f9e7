package cli

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"

	"github.com/mattn/go-isatty"
	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/query/client/load"
)

const loadDescription = `Reads CSV with any delimiter, TSV, JSON (one object per line, or an array), .xlsx and Parquet,
optionally compressed as .gz, .zst or .zip. Name files, a folder, or - for standard input. The format,
the header line, and the style of numbers and dates are detected. If the file is ambiguous, the command
asks, or stops and names the flag to set, before it writes anything.

The header names the columns, unless you pass --columns. Each line is a whole row. Rejected rows are
written to FILE.rejects and the reasons to FILE.rejects.errors. The exit status is 2 if rows were
rejected, or if different lines had one key. If a load stops, run the same command with --resume.

A file named .lp, or any file with --format lp, has InfluxDB's line protocol. It names its own tables,
so pass --keyspace instead of --table. Its bad lines are counted and reported, without a rejects file.

Examples:
  nodedb load flights.csv.zst --table nyc.flights --null NA 127.0.0.2
  nodedb load people.csv --table shop.people --create --key id --dry-run
  nodedb load orders.csv --database shop --table orders --create --key id
  nodedb load exports/ --table shop.orders --resume
  nodedb load metrics.lp.gz --keyspace telegraf --precision s`

// LoadCommand is `nodedb load`.
func LoadCommand() *cli.Command {
	return &cli.Command{
		Name:        "load",
		Usage:       "load CSV, JSON, Excel, Parquet or line protocol files into a table",
		ArgsUsage:   "FILE …|FOLDER|- [HOST]",
		Description: loadDescription,
		Flags: []cli.Flag{
			databaseFlag(),
			hostFlag(anyNode),
			&cli.StringFlag{Name: "table", Usage: "`KEYSPACE.TABLE` to load into"},
			&cli.BoolFlag{Name: "create",
				Usage: "create the table, with types inferred from the values, and its keyspace if needed"},
			&cli.StringFlag{Name: "key",
				Usage: "comma-separated `COLUMNS` of a new table's primary key, partition key first (default: a prompt " +
					"on a terminal, otherwise row numbers)"},
			&cli.StringFlag{Name: "names", Usage: "`STYLE` of a new table's column names: keep, or snake (Order ID becomes order_id)"},
			&cli.BoolFlag{Name: "dry-run", Usage: "show the detected format, the table and the first rows, without writing"},
			&cli.StringFlag{Name: "columns", Usage: "comma-separated column `NAMES`, in the order of the fields"},
			&cli.StringFlag{Name: "header",
				Usage: "number of the header `LINE`, or none; 3-4 uses line 3 and skips line 4, such as a line of units"},
			&cli.StringFlag{Name: "last-line",
				Usage: "number of the last `LINE` to load, or end (default: stop where a second table begins)"},
			&cli.StringFlag{Name: "short-rows",
				Usage: "`POLICY` for rows with fewer fields than the header: null or reject (default: null if a fifth of " +
					"the rows are short)"},
			&cli.StringFlag{Name: "quote", Usage: "quote `CHARACTER`: \" or '"},
			&cli.BoolFlag{Name: "keep-spaces", Usage: "keep the spaces after delimiters, even if every row has them"},
			&cli.StringFlag{Name: "null",
				Usage: "`TEXT` that means null (default: an empty field, \\N, and outside text columns NA and the like)"},
			&cli.StringFlag{Name: "dates",
				Usage: "date `FORMAT`: dmy, mdy or ymd, or dmy-1950 for two-digit years from 1950 to 2049; for numeric dates " +
					"digits, seconds, millis, micros, nanos, serial or raw; per column as in born=dmy,seen=seconds"},
			&cli.StringFlag{Name: "decimal", Usage: "decimal `SEPARATOR`: a point or a comma"},
			&cli.StringFlag{Name: "sheet", Usage: "`NAME` of the sheet in an Excel workbook"},
			&cli.StringFlag{Name: "format", Usage: "file `FORMAT`: csv, tsv, ndjson, lp or dynamodb (default: detected, except for dynamodb)"},
			&cli.StringFlag{Name: "keyspace", Usage: "`NAME` of the keyspace for line protocol; an export file of InfluxDB names its own"},
			&cli.StringFlag{Name: "precision", Usage: "`UNIT` of the times in line protocol: ns, us, ms or s (default: ns)"},
			&cli.StringFlag{Name: "delimiter", Usage: "`CHARACTER` between fields (default: detected)"},
			&cli.StringFlag{Name: "encoding",
				Usage: "`NAME` of the text encoding, such as windows-1252 (default: UTF-8, or as a byte order mark says)"},
			&cli.StringFlag{Name: "escape", Usage: "`STYLE` of backslash escapes: none, backslash or cqlsh"},
			&cli.BoolFlag{Name: "skip-unknown", Usage: "skip fields that have no column in the table"},
			&cli.BoolFlag{Name: "skip-nulls", Usage: "update rows partially: a null leaves the stored value"},
			&cli.BoolFlag{Name: "overwrite", Usage: "let a line replace an earlier line with its key, and a row of a database"},
			&cli.BoolFlag{Name: "resume", Usage: "complete a load that has stopped; the files and the other flags must be the same"},
			&cli.Int64Flag{Name: "max-rejects", Value: load.DefaultMaxRejects,
				Usage: "stop after more than `N` rejected rows; 0 means no limit"},
			&cli.IntFlag{Name: "port", Value: 9042, Usage: "CQL `PORT`", EnvVars: []string{"NODEDB_NATIVE_TRANSPORT_PORT", "CQLSH_PORT"}},
			&cli.IntFlag{Name: "http-port", Value: 8181, Usage: "HTTP `PORT`, for line protocol", EnvVars: []string{"NODEDB_HTTP_PORT"}},
			&cli.BoolFlag{Name: "json", Usage: "print the summary as JSON on standard output"},
		},
		Action: func(c *cli.Context) error {
			ctx, cancel := interruptible()
			defer cancel()
			return runLoad(ctx, c)
		},
	}
}

// collectLessOften suits a command that passes rows on: little is alive, and all rows are garbage soon.
func collectLessOften() {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(200)
	}
}

func runLoad(ctx context.Context, c *cli.Context) error {
	collectLessOften()
	// Go ends a panic with status 2, which here means that some rows were rejected. This makes it SIGABRT instead.
	debug.SetTraceback("crash")
	files, host := filesAndHost(c.Args().Slice())
	if host != "" && c.IsSet("host") {
		return errTwoHosts(c, host)
	}
	files, err := load.Files(files)
	if err != nil {
		return err
	}
	if isLineProtocol(c, files) {
		if databaseOf(c) != "" {
			return usageWithHelp(c, "line protocol is loaded into a keyspace: use --keyspace instead of --database")
		}
		summary, err := loadLines(ctx, c, files, host)
		return reportLoad(c, summary, err)
	}
	if c.IsSet("keyspace") || c.IsSet("precision") {
		return usageWithHelp(c, "--keyspace and --precision are for line protocol: add --format lp, or use --table KEYSPACE.TABLE")
	}
	if len(files) == 0 || c.String("table") == "" {
		return usageWithHelp(c, "load requires a FILE (or -) and --table KEYSPACE.TABLE")
	}
	o, err := loadOptions(c)
	if err != nil {
		return err
	}
	o.Table = c.String("table")
	o.Hosts = []string{cqlAddress(c, host)}
	summary, err := loadAsking(ctx, o, files)
	return reportLoad(c, summary, err)
}

// reportLoad prints how a load has ended, and returns the command's error.
func reportLoad(c *cli.Context, summary load.Summary, err error) error {
	if errors.Is(err, load.ErrOptions) {
		return usage("%v", err)
	}
	if c.Bool("json") {
		if err := json.NewEncoder(stdout).Encode(summary); err != nil {
			return err
		}
	}
	for _, note := range summary.Notes {
		stderr.Println(note)
	}
	if summary.Preview != nil && !c.Bool("json") {
		stdout.Print(summary.Preview)
	} else if summary.Preview == nil {
		stderr.Println(summary)
	}
	if err != nil || summary.Preview != nil {
		return err
	}
	if summary.Rejects+summary.Overwritten > 0 {
		return cli.Exit("", exitRejects)
	}
	return nil
}

// filesAndHost tells files from the host that may follow them: a last argument that is no file, and isn't named like one.
// A folder may have a host's name, so it counts as one unless it follows another folder.
func filesAndHost(args []string) (files []string, host string) {
	last := len(args) - 1
	if last < 1 || looksLikeFile(args[last]) || isFolder(args[0]) && isFolder(args[last]) {
		return args, ""
	}
	return args[:last], args[last]
}

func looksLikeFile(arg string) bool {
	if info, err := os.Stat(arg); err == nil && !info.IsDir() || strings.ContainsAny(arg, `/\`) {
		return true
	}
	return slices.Contains([]string{".csv", ".tsv", ".tab", ".txt", ".json", ".jsonl", ".ndjson", ".xlsx", ".parquet", ".lp", ".gz", ".zst", ".zip", ".rejects"}, strings.ToLower(filepath.Ext(arg)))
}

func loadOptions(c *cli.Context) (load.Options, error) {
	o := load.Options{MaxRejects: load.DefaultMaxRejects, Progress: stderr}
	for _, name := range load.OptionNames {
		if !c.IsSet(name) {
			continue
		}
		if err := o.Set(name, fmt.Sprint(c.Value(name))); err != nil {
			return o, usage("--%s: %v", name, err)
		}
	}
	if isatty.IsTerminal(os.Stdin.Fd()) && isatty.IsTerminal(stderr.Fd()) {
		o.AskKey = func(candidates []string) ([]string, error) { return askKey(os.Stdin, candidates) }
	}
	return o, nil
}

// askKey asks a person for the key of a new table.
func askKey(in io.Reader, candidates []string) ([]string, error) {
	stderr.Println("Which columns form the primary key? Separate them with commas, or press Enter to number the rows.")
	if len(candidates) > 0 {
		stderr.Println("Unique in this file:", strings.Join(candidates, ", "))
	}
	stderr.Print("key: ")
	line, err := bufio.NewReader(in).ReadString('\n')
	if err != nil && err != io.EOF {
		return nil, err
	}
	var key []string
	for name := range strings.SplitSeq(line, ",") {
		if name = strings.TrimSpace(name); name != "" {
			key = append(key, name)
		}
	}
	return key, nil
}
