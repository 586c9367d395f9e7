package cli

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/query/client/load"
	"github.com/nodedb/nodedb/query/formats"
	"github.com/nodedb/nodedb/query/formats/lineproto"
	"github.com/nodedb/nodedb/query/server/httpapi"
	"github.com/nodedb/nodedb/query/server/ingest"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// Files in line protocol name their tables themselves, so they go to the node's /write, one part after the other.
const (
	longestLine  = 16 << 20 // bytes
	linesTimeout = time.Minute
	linesBackoff = 25 * time.Millisecond
	maxLineNotes = 20
)

// linesPart is the size of a request in bytes, unless one line is longer.
var linesPart = sizes.Vary("cli.linesPart", 1<<20, 64)

// isLineProtocol reports whether the files of a load are in InfluxDB's line protocol.
func isLineProtocol(c *cli.Context, files []string) bool {
	if c.IsSet("format") || len(files) == 0 {
		return c.String("format") == "lp"
	}
	return filepath.Ext(strings.TrimSuffix(strings.TrimSuffix(strings.ToLower(files[0]), ".gz"), ".zst")) == ".lp"
}

// linesLoad is a load of line protocol.
type linesLoad struct {
	address, precision string
	keyspace           string           // from --keyspace, or ""
	first              lineproto.Source // of an export file's first points, which go there
	source             lineproto.Source // of the next points
	maxRejects         int64
	summary            load.Summary
}

// query returns the parameters that say where the next points go.
func (l *linesLoad) query() (string, error) {
	q := url.Values{"db": {cmp.Or(l.keyspace, l.source.Database)}, "rp": {l.source.Policy}, "precision": {l.precision}}
	if l.first.Database == "" {
		l.first = l.source
	}
	switch {
	case q.Get("db") == "":
		return "", errors.New("the file does not name the database of these points; pass --keyspace NAME")
	case l.keyspace == "":
	case l.source.Database == "" || l.source == l.first:
		q.Set("keyspace", l.keyspace)
	case l.source.Database != l.first.Database:
		return "", fmt.Errorf("the points of database %q follow those of %q, and would be mixed with them; "+
			"without --keyspace, each database gets its own", l.source.Database, l.first.Database)
	default:
		q.Set("keyspace", ingest.Name(l.keyspace+"_"+l.source.Policy))
		l.noteOnce(fmt.Sprintf("the points of retention policy %q go to the keyspace %s", l.source.Policy, q.Get("keyspace")))
	}
	if l.keyspace == "" && (l.source != l.first || !lineproto.IsDefaultPolicy(l.source.Policy)) {
		l.noteOnce(fmt.Sprintf("the points of database %q, retention policy %q have a keyspace of their own", l.source.Database, l.source.Policy))
	}
	l.summary.Table = cmp.Or(l.keyspace, l.first.Database)
	return q.Encode(), nil
}

func (l *linesLoad) noteOnce(text string) {
	if !slices.Contains(l.summary.Notes, text) {
		l.summary.Notes = append(l.summary.Notes, text)
	}
}

func loadLines(ctx context.Context, c *cli.Context, files []string, host string) (load.Summary, error) {
	if len(files) == 0 || c.IsSet("table") {
		return load.Summary{}, fmt.Errorf("%w: line protocol names its own tables, and requires a FILE (or -). "+
			"Pass --keyspace NAME, unless it is an export file of InfluxDB",
			load.ErrOptions)
	}
	for _, name := range load.OptionNames {
		if c.IsSet(name) && name != "format" && name != "max-rejects" {
			advice := map[string]string{"resume": ": load the file again, which repeats only the points that have no time"}
			return load.Summary{}, fmt.Errorf("%w: --%s does not apply to line protocol%s", load.ErrOptions, name, advice[name])
		}
	}
	l := linesLoad{address: nodeAddress(c, host), maxRejects: c.Int64("max-rejects")}
	l.summary = load.Summary{Table: c.String("keyspace"), Hosts: 1}
	l.keyspace, l.precision = c.String("keyspace"), c.String("precision")
	var err error
	begun := time.Now()
	for i := 0; i < len(files) && err == nil; i++ {
		err = l.file(ctx, files[i])
	}
	if l.summary.Seconds = time.Since(begun).Seconds(); l.summary.Seconds > 0 {
		l.summary.RowsPerSec = float64(l.summary.Rows) / l.summary.Seconds
	}
	return l.summary, err
}

func (l *linesLoad) file(ctx context.Context, name string) error {
	in, err := formats.OpenFile(name)
	if err != nil {
		return err
	}
	defer in.Close()
	defer func() { l.summary.Bytes += in.Read.Load() }()
	text, err := in.Text()
	if err != nil {
		return err
	}
	parts, before := bufio.NewScanner(formats.Interruptible(ctx, text)), 0
	parts.Buffer(make([]byte, linesPart), longestLine)
	parts.Split(func(data []byte, atEOF bool) (int, []byte, error) {
		if !atEOF && len(data) < linesPart/2 && in.Size > 0 { // a pipe holds no lines back
			return 0, nil, nil
		}
		n := lineproto.Complete(data)
		if atEOF && parts.Err() == nil { // after an error the last line may be cut short
			n = len(data)
		}
		if n == 0 {
			return 0, nil, nil
		}
		return n, data[:n], nil
	})
	for l.source = (lineproto.Source{}); err == nil && parts.Scan(); {
		for part := parts.Bytes(); err == nil && len(part) > 0; {
			points, rest, next := l.source.Cut(part)
			if err = l.send(ctx, points, in.Name, before); err == nil {
				before += bytes.Count(part[:len(part)-len(rest)], []byte{'\n'})
			}
			part, l.source = rest, next
		}
	}
	if err = cmp.Or(err, parts.Err()); errors.Is(err, bufio.ErrTooLong) {
		err = fmt.Errorf("the next line is longer than %d MiB; look for a quote that is not closed", longestLine>>20)
	}
	if err != nil {
		return fmt.Errorf("%w: %s, after line %d: %w", load.ErrStopped, in.Name, before, err)
	}
	return nil
}

var (
	droppedPoints = regexp.MustCompile(`^partial write: (?s:(.*))\ndropped=(\d+) written=(\d+)$`)
	lineNumber    = regexp.MustCompile(`^line (\d+): `)
)

// send writes a part of a file, which follows so many lines.
func (l *linesLoad) send(ctx context.Context, part []byte, file string, before int) error {
	var p lineproto.Parser
	if p.Reset(part); !p.Next() {
		return nil
	}
	query, err := l.query()
	if err != nil {
		return err
	}
	status, problem, err := l.post(ctx, query, part)
	for attempt := 1; attempt < load.DefaultAttempts &&
		(status >= http.StatusInternalServerError || err != nil && l.summary.Rows > 0); attempt++ {
		if err := clock.Sleep(ctx, linesBackoff<<min(attempt, 7)); err != nil {
			return err
		}
		l.summary.Retries++
		status, problem, err = l.post(ctx, query, part)
	}
	partial := droppedPoints.FindStringSubmatch(problem)
	switch {
	case err != nil:
		return err
	case status == http.StatusNoContent:
		l.summary.Rows += int64(lineproto.Count(part))
		return nil
	case status != http.StatusBadRequest || partial == nil:
		return fmt.Errorf("%s: %s", l.address, problem)
	}
	dropped, _ := strconv.ParseInt(partial[2], 10, 64) // the pattern matches digits
	written, _ := strconv.ParseInt(partial[3], 10, 64)
	l.summary.Rows, l.summary.Rejects = l.summary.Rows+written, l.summary.Rejects+dropped
	for reason := range strings.SplitSeq(partial[1], "\n") {
		if found := lineNumber.FindStringSubmatch(reason); found != nil {
			line, _ := strconv.Atoi(found[1])
			reason = fmt.Sprintf("line %d: %s", before+line, reason[len(found[0]):])
		}
		if len(l.summary.Notes) < maxLineNotes {
			l.summary.Notes = append(l.summary.Notes, file+": "+reason)
		}
	}
	if l.maxRejects > 0 && l.summary.Rejects > l.maxRejects {
		return fmt.Errorf("more than %d lines were rejected (--max-rejects) in the part that follows", l.maxRejects)
	}
	return nil
}

func (l *linesLoad) post(ctx context.Context, query string, part []byte) (status int, problem string, err error) {
	ctx, cancel := context.WithTimeout(ctx, linesTimeout)
	defer cancel()
	// The transport may still read the body after an early answer, when the scanner has reused its buffer.
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+l.address+"/write?"+query, bytes.NewReader(bytes.Clone(part)))
	if err != nil {
		return 0, "", err
	}
	l.summary.Requests++
	answer, err := me.Do(r)
	if err != nil {
		return 0, "", requestError(l.address, err)
	}
	defer func() { _ = answer.Body.Close() }()
	if warning := answer.Header.Get(httpapi.WarningHeader); warning != "" {
		l.noteOnce(warning)
	}
	var refusal httpapi.InfluxError
	_ = json.NewDecoder(io.LimitReader(answer.Body, maxProblem)).Decode(&refusal) // then the status says it
	return answer.StatusCode, cmp.Or(refusal.Error, answer.Status), nil
}
