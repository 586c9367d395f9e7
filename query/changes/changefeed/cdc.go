package changefeed

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/nodedb/nodedb/coordinator/changes"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// windowWait is how long a SELECT of a CDC table waits for the watermark. It is below the drivers' usual timeouts.
const windowWait = 5 * time.Second

// cdcStreams divides the ring as the streams of CDC tables do.
var cdcStreams = schema.ChangeLog{Streams: plan.CDCStreams}

// ReadCDC computes the rows of a CDC table from the change log. It first waits until the log is complete up to the end
// of the read, so a consumer that advances its window after an answer misses nothing.
func ReadCDC(ctx context.Context, service *changes.Service, read *exec.CDCRead) error {
	log, now := read.Base.Log, service.Clock.Stamp()
	if read.Until == math.MaxInt64 {
		read.Until = now
	}
	if err := checkSameLog(service.Cluster.View().Catalog, read); err != nil {
		return cdcError(read, err)
	}
	beginning := max(changes.Beginning(log).Time, read.After)
	if len(read.Windows) == 0 || read.Until <= beginning {
		return nil
	}
	if err := awaitWindow(ctx, service, read, now); err != nil {
		return cdcError(read, err)
	}
	for _, w := range read.Windows {
		from := max(w.From, beginning+1) - 1
		if w.From == math.MinInt64 {
			oldest, err := service.Oldest(ctx, log, streamsUnder(nil, log, w.Stream))
			if err != nil {
				return cdcError(read, err)
			}
			from = max(oldest.Time, read.After)
		}
		if more, err := readWindow(ctx, service, read, w.Stream, from); err != nil || !more {
			return cdcError(read, err)
		}
	}
	return nil
}

// checkSameLog fails a read that begins while the CDC table showed another log. A window may begin before a table's
// first log, because the libraries start some time before now.
func checkSameLog(catalog *schema.Catalog, read *exec.CDCRead) error {
	t := read.Base
	text := func(at int64) string { return time.UnixMicro(at).UTC().Format(time.RFC3339Nano) }
	if len(read.Windows) == 0 || read.Since == math.MinInt64 {
		return nil
	}
	if t.LogDeleted && read.Since < t.Log.Began {
		return &GoneError{fmt.Errorf("the change log was deleted, and began again at %s", text(t.Log.Began))}
	}
	if k, ok := catalog.Keyspace(t.Keyspace); ok {
		if left := k.NameLeft(t); left != 0 && read.Since < left {
			return &GoneError{fmt.Errorf("%s was the name of another table, which was renamed at %s", t.FullName(), text(left))}
		}
	}
	return nil
}

func cdcError(read *exec.CDCRead, err error) error {
	if err == nil {
		return nil
	}
	if gone, ok := errors.AsType[*GoneError](clientError(err)); ok {
		return invalid("Cannot read this window of %s without a gap: %v. Copy the table again, and read from a later \"cdc$time\"",
			read.Table.FullName(), gone.Why)
	}
	return exec.ClientError(err)
}

// streamsUnder appends the streams of a log that have tokens of a CDC stream.
func streamsUnder(list []int, log *schema.ChangeLog, cdcStream int) []int {
	tokens := cdcStreams.Tokens(cdcStream)
	for i := log.StreamOf(tokens.Start + 1); i <= log.StreamOf(tokens.End); i++ {
		if !slices.Contains(list, i) {
			list = append(list, i)
		}
	}
	return list
}

func awaitWindow(ctx context.Context, service *changes.Service, read *exec.CDCRead, now int64) error {
	end := time.UnixMicro(read.Until).UTC().Format(time.RFC3339Nano)
	if read.Until > now+windowWait.Microseconds() {
		return wire.Errorf(wire.CodeOverloaded, "The window of \"cdc$time\" ends in the future, at %s, so its changes are not complete. "+
			"End it earlier, or query again later", end)
	}
	var streams []int
	for _, w := range read.Windows {
		streams = streamsUnder(streams, read.Base.Log, w.Stream)
	}
	waiting, cancel := context.WithTimeout(ctx, windowWait)
	defer cancel()
	for r := service.Read(read.Base.Log, streams, changes.EndOf(read.Until-1), read.Until); ; {
		page, err := r.Next(waiting)
		if err != nil && waiting.Err() != nil && ctx.Err() == nil {
			return wire.Errorf(wire.CodeOverloaded, "The change log of %s is not complete up to %s after %v. "+
				"It waits while a token range has no quorum; query the same window again",
				read.Base.FullName(), end, windowWait)
		}
		if err != nil || page.Done {
			return err
		}
	}
}

// passTruncation fails a read that names its start: that is a consumer's, and the libraries ignore warnings.
func passTruncation(read *exec.CDCRead, at int64) error {
	what := fmt.Errorf("%s was truncated at about %s, which ScyllaDB's format has no row for",
		read.Base.FullName(), time.UnixMicro(at).UTC().Format(time.RFC3339))
	if read.Since != math.MinInt64 {
		return &GoneError{what}
	}
	if read.Warn != nil {
		read.Warn(what.Error())
		read.Warn = nil // once is enough
	}
	return nil
}

// readWindow emits the rows of one stream after a time. It reports false if the reader wants no more.
//
// A change's cdc$time is its time in the log, and its number among the stream's changes of that microsecond. A position
// would not fit into a timeuuid. Reads begin with a whole microsecond, so they all count alike.
func readWindow(ctx context.Context, service *changes.Service, read *exec.CDCRead, stream int, after int64) (more bool, _ error) {
	rows := newCDCRows(read, stream)
	r := service.Read(read.Base.Log, streamsUnder(nil, read.Base.Log, stream), changes.EndOf(after), read.Until)
	var m row.Mutation
	var last int64
	var number uint64
	for done := after >= read.Until; !done; {
		page, err := r.Next(ctx)
		if err != nil {
			return false, err
		}
		done = page.Done
		for i := range page.Events {
			event := &page.Events[i]
			if _, err := m.Decode(event.Mutation); err != nil {
				return false, err
			}
			if event.Truncates {
				if err := passTruncation(read, event.Time); err != nil {
					return false, err
				}
			}
			if cdcStreams.StreamOf(m.Token) != stream {
				continue
			}
			if number++; event.Time != last {
				last, number = event.Time, 1
			}
			if more, err := rows.change(&m, timeuuid(event.Time, number<<8|uint64(stream))); err != nil || !more {
				return false, err
			}
		}
	}
	return true, nil
}
