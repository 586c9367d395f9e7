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

// LoadCommand is `nodedb load`.
func LoadCommand() *cli.Command {
	return &cli.Command{
		Name:      "load",
		Usage:     "load files into a table, as people have them",
		ArgsUsage: "FILE …|- [HOST]",
		Description: "CSV with any delimiter, TSV, JSON (objects in lines or in an array), .xlsx and Parquet; plain, .gz, .zst or .zip. How a file is written, where its\n" +
			"header is, and how numbers and dates are typed is found out; what can be read in two ways is asked about before anything is written.\n" +
			"The header names the columns, unless --columns does. Rows that can't be taken go to FILE.rejects, their reasons to\n" +
			"FILE.rejects.errors, and the exit status is 2. --create makes the table from the file's values.\n\n" +
			"Example: nodedb load flights.csv.zst --table nyc.flights --null NA 127.0.0.2\n" +
			"         nodedb load people.csv --table shop.people --create --key id --dry-run",
		OnUsageError: func(_ *cli.Context, err error, _ bool) error { return usage("%v; see nodedb load --help", err) },
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "table", Usage: "`KEYSPACE.TABLE` to load into"},
			&cli.BoolFlag{Name: "create", Usage: "make the table, with types that fit all values, and its keyspace if that is missing"},
			&cli.StringFlag{Name: "key", Usage: "`COLUMNS` of its primary key, joined by commas; the first is the partition key (default: asked for on a terminal, else row numbers)"},
			&cli.StringFlag{Name: "names", Usage: "`STYLE` of a new table's column names: keep, or snake (Order ID becomes order_id)"},
			&cli.BoolFlag{Name: "dry-run", Usage: "write nothing; show what was understood, the table, and the first rows as they would be stored"},
			&cli.StringFlag{Name: "columns", Usage: "`NAMES` of the fields, in order, joined by commas"},
			&cli.StringFlag{Name: "header", Usage: "`LINE` that names the columns; 3-4 also skips line 4, as for units; none if there is no header"},
			&cli.StringFlag{Name: "last-line", Usage: "last `LINE` of the table, or end (default: where a second table begins)"},
			&cli.StringFlag{Name: "short-rows", Usage: "rows with fewer fields than the header: null|reject (default: null if a fifth of the rows are short)"},
			&cli.StringFlag{Name: "quote", Usage: "`CHARACTER` around fields, \" or '"},
			&cli.StringFlag{Name: "null", Usage: "`TEXT` that means null (default: an empty field, and NA, #N/A, NULL outside quotes)"},
			&cli.StringFlag{Name: "dates", Usage: "`ORDER` of days and months, dmy|mdy|ymd, or what dates are that are numbers, " +
				"digits|seconds|millis|micros|nanos|serial|raw; for single columns born=dmy,seen=seconds"},
			&cli.StringFlag{Name: "decimal", Usage: "decimal `SIGN`, . or ,"},
			&cli.StringFlag{Name: "sheet", Usage: "`NAME` of a workbook's sheet"},
			&cli.StringFlag{Name: "format", Usage: "csv|tsv|ndjson"},
			&cli.StringFlag{Name: "delimiter", Usage: "`CHARACTER` between fields"},
			&cli.StringFlag{Name: "encoding", Usage: "`NAME` of the text's encoding, as windows-1251"},
			&cli.StringFlag{Name: "escape", Usage: "what a backslash is: none|backslash|cqlsh"},
			&cli.BoolFlag{Name: "skip-unknown", Usage: "skip fields that the table has no column for"},
			&cli.Int64Flag{Name: "max-rejects", Value: load.DefaultMaxRejects, Usage: "stop when more than `N` rows can't be taken; 0: never"},
			&cli.IntFlag{Name: "port", Value: 9042, Usage: "CQL `PORT`", EnvVars: []string{"NODEDB_NATIVE_TRANSPORT_PORT", "CQLSH_PORT"}},
			&cli.BoolFlag{Name: "json", Usage: "print the summary as JSON on standard output"},
		},
		Action: func(c *cli.Context) error {
			ctx, cancel := interruptible()
			defer cancel()
			return runLoad(ctx, c)
		},
	}
}

func runLoad(ctx context.Context, c *cli.Context) error {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(200) // little is alive, and all rows are garbage soon
	}
	// Go ends a panic with status 2, which here means that some rows were rejected. This makes it SIGABRT instead.
	debug.SetTraceback("crash")
	files, host := filesAndHost(c.Args().Slice())
	if len(files) == 0 || c.String("table") == "" {
		return usage("load takes FILE (or -), --table KEYSPACE.TABLE, and a HOST; see nodedb load --help")
	}
	o, err := loadOptions(c)
	if err != nil {
		return err
	}
	o.Table = c.String("table")
	o.Hosts = []string{cqlAddress(c, host)}
	summary, err := loadAsking(ctx, o, files)
	if errors.Is(err, load.ErrOptions) {
		return usage("%v", err)
	}
	if c.Bool("json") {
		if err := json.NewEncoder(os.Stdout).Encode(summary); err != nil {
			return err
		}
	}
	for _, note := range summary.Notes {
		fmt.Fprintln(os.Stderr, note)
	}
	if summary.Preview != nil && !c.Bool("json") {
		fmt.Print(summary.Preview)
	} else if summary.Preview == nil {
		fmt.Fprintln(os.Stderr, summary)
	}
	if err != nil || summary.Preview != nil {
		return err
	}
	if summary.Rejects > 0 {
		return cli.Exit("", exitRejects)
	}
	return nil
}

// filesAndHost tells files from the host that may follow them: a last argument that is no file, and isn't named like one.
func filesAndHost(args []string) (files []string, host string) {
	last := len(args) - 1
	if last < 1 || looksLikeFile(args[last]) {
		return args, ""
	}
	return args[:last], args[last]
}

func looksLikeFile(arg string) bool {
	if _, err := os.Stat(arg); err == nil || strings.ContainsAny(arg, `/\`) {
		return true
	}
	return slices.Contains([]string{".csv", ".tsv", ".tab", ".txt", ".json", ".jsonl", ".ndjson", ".xlsx", ".parquet", ".gz", ".zst", ".zip", ".rejects"}, strings.ToLower(filepath.Ext(arg)))
}

func loadOptions(c *cli.Context) (load.Options, error) {
	o := load.Options{MaxRejects: load.DefaultMaxRejects, Progress: os.Stderr}
	for _, name := range load.OptionNames {
		if c.IsSet(name) {
			if err := o.Set(name, fmt.Sprint(c.Value(name))); err != nil {
				return o, usage("--%s: %v", name, err)
			}
		}
	}
	if isatty.IsTerminal(os.Stdin.Fd()) && isatty.IsTerminal(os.Stderr.Fd()) {
		o.AskKey = func(candidates []string) ([]string, error) { return askKey(os.Stdin, candidates) }
	}
	return o, nil
}

// askKey asks a person for the key of a new table.
func askKey(in io.Reader, candidates []string) ([]string, error) {
	fmt.Fprintln(os.Stderr, "What tells the rows apart? Columns, joined by commas, or nothing to number the rows.")
	if len(candidates) > 0 {
		fmt.Fprintln(os.Stderr, "No two rows have the same:", strings.Join(candidates, ", "))
	}
	fmt.Fprint(os.Stderr, "key: ")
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
