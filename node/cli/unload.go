package cli

import (
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/klauspost/compress/zstd"
	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/query/client/outfile"
	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/query/client/unload"
	"github.com/nodedb/nodedb/query/formats"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/base/tty"
)

// UnloadCommand is `nodedb unload`.
func UnloadCommand() *cli.Command {
	return withHostFlag(&cli.Command{
		Name:      "unload",
		Usage:     "export a table or a query result to a file",
		ArgsUsage: "FILE|- [HOST]",
		Description: `The file extension selects the format: .csv, .tsv, .json (one object per line), .parquet or .xlsx.
Add .gz or .zst to compress a text format. Use - for standard output. The rows of a table are
written in no particular order.

nodedb load reads the file back unchanged, unless a note names values that the format cannot store.
With --timestamps, it also restores the write time and TTL of every row and value.

Examples:
  nodedb unload people.csv.zst --table shop.people 10.0.0.1
  nodedb unload orders.csv --database shop --table orders
  nodedb unload names.parquet --query "SELECT name, born FROM shop.people"`,
		Flags: []cli.Flag{
			databaseFlag(),
			&cli.StringFlag{Name: "table", Usage: "`KEYSPACE.TABLE` to export"},
			&cli.StringFlag{Name: "query", Usage: "`SELECT` statement whose result is exported"},
			&cli.StringFlag{Name: "tokens", Usage: "with --table: export only the token range `FIRST:LAST`"},
			&cli.BoolFlag{Name: "timestamps",
				Usage: "add columns with the write time and expiry of each row, value and collection element"},
			&cli.BoolFlag{Name: "declared-order",
				Usage: "with --table: write the columns in the order of CREATE TABLE, as is the default in a keyspace made by CREATE SCHEMA"},
			&cli.StringFlag{Name: "format",
				Usage: "file `FORMAT`: csv, safe-csv, tsv, ndjson, parquet, xlsx or dynamodb; safe-csv keeps spreadsheets from running " +
					"text as a formula (default: by the file extension, otherwise csv)"},
			&cli.IntFlag{Name: "parallel", Value: unload.DefaultParallel, Usage: "read `N` token ranges in parallel"},
			&cli.IntFlag{Name: "port", Value: 9042, Usage: "CQL `PORT`", EnvVars: []string{"NODEDB_NATIVE_TRANSPORT_PORT", "CQLSH_PORT"}},
			&cli.BoolFlag{Name: "json", Usage: "print the summary as JSON; on standard error if FILE is -"},
		},
		Action: func(c *cli.Context) error {
			ctx, cancel := interruptible()
			defer cancel()
			return runUnload(ctx, c)
		},
	}, 1, anyNode)
}

func runUnload(ctx context.Context, c *cli.Context) error {
	args := c.Args().Slice()
	if len(args) < 1 || len(args) > 2 {
		return usageWithHelp(c, "unload requires a FILE (or -), and accepts one HOST")
	}
	host := ""
	if len(args) == 2 {
		host = args[1]
	}
	o := unload.Options{To: session.Options{Hosts: []string{cqlAddress(c, host)}}, Query: c.String("query"), Times: c.Bool("timestamps"), Parallel: c.Int("parallel")}
	o.Declared, o.Database = c.Bool("declared-order"), databaseOf(c)
	var err error
	if name := c.String("table"); name != "" {
		table, err := dbname.ParseTable(o.Database, name)
		if err != nil {
			return usage("%v", err)
		}
		o.Database, o.Keyspace, o.Table = table.Database, table.Keyspace(), table.Name
	}
	if tokens := c.String("tokens"); tokens != "" {
		if o.After, o.Through, err = parseTokens(tokens); err != nil || o.Table == "" {
			return usage("--tokens requires --table and two numbers, FIRST:LAST; got %q", tokens)
		}
	}
	var compression string
	if o.Format, compression = formats.Named(args[0]); c.String("format") != "" {
		o.Format = formats.Format(c.String("format"))
	}
	o.Progress = unloadProgress()
	var summary unload.Summary
	if !isStdout(args[0]) && outfile.HasHardLinks(args[0]) {
		printWarning(args[0] + " has hard links, whose content is replaced too")
	}
	err = toFile(ctx, args[0], func(out io.Writer) error {
		if err := tty.CheckBinary(out); err != nil {
			if compression != "" || o.Format == formats.Parquet || o.Format == formats.Workbook {
				return err
			}
			defer warnOfEscapes(string(o.Format))
		}
		packed, err := compressed(out, compression)
		if err != nil {
			return err
		}
		if summary, err = unload.Run(ctx, o, packed); err != nil {
			return err
		}
		return packed.Close()
	})
	if errors.Is(err, unload.ErrOptions) || errors.Is(err, formats.ErrOption) {
		return usage("%v", err)
	}
	if err != nil {
		return err
	}
	if summary.Note != "" {
		stderr.Println(summary.Note)
	}
	if c.Bool("json") {
		var out io.Writer = stdout
		if isStdout(args[0]) {
			out = stderr
		}
		return json.NewEncoder(out).Encode(summary)
	}
	_, err = fmt.Fprintf(stderr, "%d rows, %.1f s, %.0f rows/s\n", summary.Rows, summary.Seconds, float64(summary.Rows)/max(summary.Seconds, 1e-3))
	return err
}

// parseTokens reads FIRST:LAST and gives the token before the first.
func parseTokens(text string) (after, through int64, err error) {
	first, last, _ := strings.Cut(text, ":")
	if after, err = strconv.ParseInt(first, 10, 64); err == nil {
		through, err = strconv.ParseInt(last, 10, 64)
	}
	if after > math.MinInt64 { // which no key has
		after--
	}
	return after, through, err
}

type uncompressed struct{ io.Writer }

func (uncompressed) Close() error { return nil }

func compressed(w io.Writer, compression string) (io.WriteCloser, error) {
	switch compression {
	case "gz":
		return gzip.NewWriter(w), nil
	case "zst":
		return zstd.NewWriter(w)
	}
	return uncompressed{w}, nil
}

// unloadProgress shows a line on a terminal.
func unloadProgress() func(int64) {
	if !terminal(stderr) {
		return nil
	}
	told := time.Now()
	return func(rows int64) {
		if time.Since(told) > time.Second {
			told = time.Now()
			eraseProgress()
			stderr.Printf("%d rows ", rows)
		}
	}
}
