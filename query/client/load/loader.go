package load

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/query/client/cells"
	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/query/formats"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// loader loads one file: it reads, converts and groups rows, and gives them to the sender.
type loader struct {
	*common
	o               Options
	in              *formats.Input
	name            dbname.Table
	keyspace, table string // as they are stored
	started         time.Time

	file       *formats.File
	columns    []column // that the file may have
	made       *design  // with Create
	from       origin   // of a rejects file
	since      int64    // rows that were written since then, in µs, are not replaced; 0: all are
	exists     bool     // that table has been created already
	source     rowSource
	apart      *apart // nil: one INSERT can write every row
	stmt       *statement
	hosts      *hosts
	sender     *sender
	rejects    *rejects
	window     window
	bulk       *bulk // nil: each request has one partition
	stampBytes []byte
	number     int64 // the last row read
	result     Summary

	unsettled int64           // the bytes of the rows since the last checkpoint
	recent    map[uint64]bool // the hashes of their keys, if timestamps don't order them

	isNodedb, transactional bool // of the server, and of the table
	strict                  bool // the table overwrites a row only with USING UPSERT
	bulkRows                int  // of a batch of many partitions (bulk.go); 0: the table takes none

	series  bool              // the table is a series table: see series.go
	stamped map[uint64]bool   // the keys of its rows that have the timestamp stamp
	statics map[uint64]uint64 // their static values by partition, both as hashes

	ordered     bool          // the table is ordered: see ordered.go
	sourceTypes []*types.Type // what the source converts its fields to

	log      *logKey // nil unless the loader draws the key of a log table
	drawsKey bool    // the key is hidden: see hiddenkey.go

	counters bool // the table has counters: see counters.go

	refersToItself bool // by a foreign key: see postpone.go

	defaults map[string]string // by column, as CQL
	key      defaultKey
	optional []int  // the markers of columns with a DEFAULT that a JSON object may lack
	members  []bool // by marker: some JSON object has it
}

// A checkpoint waits for all requests. It follows checkpointBytes of rows, or sortedBytes if they are sorted on disk.
var (
	checkpointBytes = sizes.Vary[int64]("load.checkpointBytes", 16<<20, 256)
	sortedBytes     = sizes.Vary[int64]("load.sortedBytes", 4<<30, 1<<10)
)

func (l *loader) run(outer context.Context) error {
	ctx, fail := context.WithCancelCause(outer)
	defer fail(nil)
	if err := l.prepare(ctx); err != nil || l.o.DryRun {
		return err
	}
	defer l.hosts.close()
	drawn, given := l.sequences()
	if drawn { // a number that a row already has is of no use
		if err := l.advanceSequences(ctx); err != nil {
			return fmt.Errorf("%w %s: its sequence could not be advanced, so it might give numbers that rows already have: %w",
				ErrTable, l.name, err)
		}
	}
	l.sender = &sender{o: &l.o, stmt: l.stmt, hosts: l.hosts, refuse: l.refuse, fail: fail, postpones: l.refersToItself,
		slots: make(chan struct{}, l.o.InFlight), freed: make(chan struct{}, 1)}
	if l.transactional && !l.drawsKey || len(l.key.markers) > 0 {
		l.recent = map[uint64]bool{}
	}
	// Retries end with ctx; what is in flight then has a moment for its answer before the connections go.
	defer context.AfterFunc(ctx, func() { time.AfterFunc(stopGrace, l.hosts.stop) })()
	bar := startBar(l)
	if l.apart != nil {
		l.apart.begin(ctx, l.stmt.columns)
	}
	err := l.read(ctx)
	l.giveKeys(ctx)
	if l.settle(ctx); err == nil {
		l.sender.sendPostponed(ctx)
		l.checkpoint(ctx, l.number)
	}
	if l.apart != nil {
		l.apart.close()
	}
	bar.finish()
	l.result.Hosts, l.before = l.hosts.connected(), l.before+l.number // only now: the bar reads the result
	if cause := context.Cause(ctx); errors.Is(cause, ErrStopped) {
		err = cause
	} else if cause != nil {
		err = fmt.Errorf("%w: %w", ErrStopped, cause)
	}
	if given && l.number > 0 { // a load that failed may have written rows too
		if err := l.advanceSequences(outer); err != nil {
			l.result.Notes = append(l.result.Notes, cells.SequencesBehind(l.keyspace, l.table, err))
		}
	}
	return errors.Join(err, l.rejects.close())
}

// prepare connects, learns the table's columns, reads the header and prepares the statement. No row is written before all of it holds.
func (l *loader) prepare(ctx context.Context) error {
	conn, err := dialSetup(ctx, &l.o)
	if err != nil {
		return err
	}
	var id []byte
	p, err := l.prepareOn(ctx, conn)
	if err == nil && !l.o.DryRun {
		id, err = l.tableID(ctx, conn)
		err = cmp.Or(err, l.findMembers())
	}
	if err == nil && !l.o.DryRun {
		l.journal.wrote, l.journal.generates = true, l.generatesKeys()
		err = l.journal.record(progress{Table: id, Once: l.generatesKeys() || l.keepsRows() || l.counters})
	}
	if err != nil || l.o.DryRun {
		_ = conn.Close()
		return err
	}
	l.rejects.origin = l.origin()
	others := l.findHosts(ctx, conn, conn.addr)
	// Connections outlive ctx for a moment (run), hence the context without its end.
	l.hosts = newHosts(context.WithoutCancel(ctx), &l.o, l.stmt.cql, conn.Conn, conn.addr, p, others)
	return nil
}

// report returns the summary, with how the file was understood, and what the table doesn't hold as the file has it.
func (l *loader) report() Summary {
	s := l.summary()
	if l.file != nil {
		var rounded []string
		s.Skipped, s.SkippedLines = l.file.Skipped()
		s.Rounded, rounded = l.file.Losses()
		s.Notes = slices.Concat(l.file.Notes, s.Notes, rounded)
	}
	return s
}

func (l *loader) summary() Summary {
	s := l.result
	s.Table, s.Seconds, s.Bytes = l.keyspace+"."+l.table, time.Since(l.started).Seconds(), l.in.Read.Load()
	if l.o.Database != "" {
		s.Table = l.o.Table
	}
	if l.name.Database != "" {
		s.FullName = l.name.String()
	}
	if l.sender != nil {
		s.Rows, s.Requests, s.Retries = l.sender.rows.Load(), l.sender.requests.Load(), l.sender.retries.Load()
		s.RowsPerSec, s.Resumed = float64(s.Rows)/max(s.Seconds, 1e-9), l.sender.resumed.Load()
		s.Rows += s.Resumed
		if s.Rejects = l.rejects.count.Load(); s.Rejects > 0 && l.o.Rejected == nil {
			s.RejectsFile = l.o.Rejects
		}
	}
	return s
}

// read takes rows from the input to its end. Rows wait until a window is full or the input would have to be waited for.
func (l *loader) read(ctx context.Context) (err error) {
	defer budget.Recover(&err, "reading a file")
	l.source.beforeWait(func() {
		l.giveKeys(ctx)
		l.flush(ctx)
	})
	if l.bulkRows > 0 && l.in.Size > 0 && !l.o.lent && l.o.Derive == nil {
		switch source := l.source.(type) {
		case *csvSource:
			source.ahead.readAhead()
		case *jsonSource:
			source.ahead.readAhead()
		}
	}
	for ctx.Err() == nil && err == nil {
		w, bad, readErr := l.next()
		if readErr == io.EOF {
			if note := l.source.note(); note != "" {
				l.result.Notes = append(l.result.Notes, note)
			}
			return nil
		}
		if readErr != nil {
			return fmt.Errorf("%w: %s, after row %d: %w", ErrInput, l.in.Name, l.number, readErr)
		}
		switch {
		case l.number <= l.o.Skip:
		case bad != nil:
			err = l.rejects.add(bad)
		default:
			err = l.take(ctx, w)
		}
	}
	return err
}

// next returns the source's next row or reject, with its number.
func (l *loader) next() (w *row, bad *Reject, err error) {
	if w, bad, err = l.source.next(); err != nil {
		return nil, nil, err
	}
	if l.number++; bad != nil {
		bad.Row = l.number
	} else if w.number = l.number; l.made != nil && l.made.number != "" {
		w.set(len(w.null)-1, types.AppendInt64(nil, w.number))
	}
	return w, bad, nil
}

// take completes a row and passes it on, unless an earlier run has settled it.
func (l *loader) take(ctx context.Context, w *row) error {
	if err := l.completeObject(w); err != nil {
		return l.rejects.add(w.reject("", "", err.Error()))
	}
	if l.drawsKey {
		l.drawKey(w)
	}
	var d digest
	waits := len(l.key.markers)+len(l.optional) > 0
	if !waits || !l.generatesKeys() {
		d = l.stmt.digest(w)
		l.compare(w, d)
	}
	if reason, ok := l.journal.Refused[l.before+w.number]; ok {
		return l.rejects.add(w.reject("", "", reason))
	}
	switch {
	case l.before+w.number <= l.journal.Settled:
		l.sender.resumed.Add(1)
		l.stamp = max(l.stamp+1, l.o.Now().UnixMicro()) // The earlier run's timestamps may have been ahead of the clock.
	case waits:
		l.awaitKey(ctx, w)
	default:
		l.write(ctx, w, d)
	}
	return nil
}

// compare records a row for the search for lines that replace each other. The lines of a partition share its statics.
func (l *loader) compare(w *row, d digest) {
	if l.o.Overwrite || l.addsOnly() || l.made != nil && (l.made.number != "" || len(l.files) == 1) {
		return
	}
	l.keys.add(d.key, d.values, l.index, w.line)
	if d.hasStatics && (d.statics != 0 || !l.o.SkipNulls) {
		l.keys.add(^d.partition, d.statics, l.index, w.line)
	}
}

// refuse rejects a row for a reason that another run might not find again.
func (l *loader) refuse(w *row, why error) {
	reason := why.Error()
	if lines := strings.Count(w.raw, "\n"); lines > 0 && errors.Is(why, wire.ErrTooLarge) {
		reason += fmt.Sprintf("; the row has %d lines, so check for a stray quote", lines+1)
	}
	err := l.journal.record(progress{Refused: map[int64]string{l.before + w.number: reason}})
	if err = cmp.Or(err, l.rejects.add(w.reject("", "", reason))); err != nil {
		l.sender.fail(err)
	}
}

// write gives a complete row its timestamp, and passes it on. Rows arrive in the order of the file.
func (l *loader) write(ctx context.Context, w *row, d digest) {
	if l.recent[d.key] && len(l.key.markers) > 0 {
		l.refuse(w, errRepeatedDefault)
		return
	}
	split, limit := l.mustSplit(w), checkpointBytes
	if l.sortsOnDisk() && l.recent == nil {
		limit = sortedBytes
	}
	if split || l.recent[d.key] || l.unsettled >= cmp.Or(l.o.Checkpoint, limit) && (l.journal.file != nil || l.recent != nil) {
		l.checkpoint(ctx, w.number-1)
	}
	if l.unsettled += int64(w.memory()); l.recent != nil {
		l.recent[d.key] = true
	}
	isReject := l.since != 0 && !l.empty && !l.addsOnly()
	if l.apart == nil && (split || isReject) {
		var err error
		if l.apart, err = l.openApart(ctx, false); err != nil {
			l.sender.fail(err)
			return
		}
		l.apart.begin(ctx, l.stmt.columns)
	}
	l.bindNulls(w)
	if !l.series || !l.sharesStamp(d) {
		l.stamp = max(l.stamp+1, l.o.Now().UnixMicro())
		l.stampBytes = types.AppendInt64(make([]byte, 0, 8), l.stamp)
	}
	w.set(len(w.values)-1, l.stampBytes)
	switch {
	case isReject && !l.apart.times && l.refusesReject(ctx, w):
	case l.apart != nil && (split || l.apart.takesAll() || w.lacksClustering(l.stmt.columns)):
		l.apart.submit(w, d.partition)
	case l.bulkRows > 0:
		if l.bulk == nil {
			l.bulk = l.startBulk(ctx)
		}
		l.bulk.add(w)
		w.release()
	default:
		if l.window.add(w, d.partition, l.o.BatchRows); l.window.rows >= windowRows || l.window.bytes >= windowBytes {
			l.flush(ctx)
		}
	}
}

// flush passes on the rows that wait for others.
func (l *loader) flush(ctx context.Context) {
	if l.bulk != nil {
		clear(l.stamped) // so that the next row gets a new timestamp
		l.bulk.pass()
	}
	for _, rows := range l.window.batches {
		l.sender.submit(ctx, rows)
	}
	l.window = window{}
}

// settle waits until each row that write has got is written, rejected or postponed, or the load has stopped.
func (l *loader) settle(ctx context.Context) {
	if l.flush(ctx); l.bulk != nil {
		l.bulk.close()
	}
	l.sender.jobs.Wait()
	l.bulk, l.unsettled = nil, 0
	clear(l.recent)
}

// checkpoint settles the rows up to a number, and records that.
func (l *loader) checkpoint(ctx context.Context, number int64) {
	if l.settle(ctx); ctx.Err() == nil && l.sender.postponed == nil && l.before+number > l.journal.Settled {
		if err := l.journal.record(progress{Settled: l.before + number}); err != nil {
			l.sender.fail(err)
		}
	}
}

// existingColumns returns the table's columns and the name of its hidden key. With Create, it checks that there are none.
func (l *loader) existingColumns(ctx context.Context, conn Conn) (all []column, hiddenKey string, err error) {
	if err := l.checkDatabase(ctx, conn); err != nil {
		return nil, "", err
	}
	all, err = l.tableColumns(ctx, conn)
	switch {
	case l.o.Create && err == nil && (l.o.Resume || l.journal != nil): // This load or the one that it resumes has created it.
		l.exists = true
		return nil, "", nil
	case l.o.Create:
		if err = mustBeNew(err); err != nil {
			err = fmt.Errorf("%w %s: %w", ErrTable, l.name, err)
		}
		return nil, "", err
	case err != nil:
		return nil, "", err
	}
	if err = l.checkCounters(ctx, conn); err != nil {
		return nil, "", err
	}
	if err = l.fitUniqueIndexes(ctx, conn, all); err != nil {
		return nil, "", err
	}
	if err = l.readOptions(ctx, conn); err != nil {
		return nil, "", err
	}
	if err = l.readForeignKeys(ctx, conn); err != nil {
		return nil, "", err
	}
	l.series = l.series && l.o.BatchRows > 1
	if hiddenKey, err = l.declaredColumns(ctx, conn, all); err == nil && hiddenKey == "" {
		err = l.allowKeyPrefixes(ctx, conn, all)
	}
	return all, hiddenKey, err
}

// beginSource maps the file's fields to columns, and adds the key if the loader provides it. A file with write times
// has the hidden key itself.
func (l *loader) beginSource(all []column, made *design, hiddenKey string) (columns []column, header string, err error) {
	if hiddenKey == "" && made == nil {
		return l.beginWithDefaults(all)
	}
	if l.drawsKey = hiddenKey != "" && (l.apart == nil || !l.apart.times); l.drawsKey {
		if hiddenKey == schema.LogSequence {
			return l.beginLog(all)
		}
		all = all[:len(all)-1]
		l.file.KeepNullRows()
	}
	if columns, header, err = l.source.begin(all); err != nil || !l.drawsKey && (made == nil || made.number == "") {
		return columns, header, err
	}
	if made != nil {
		hiddenKey = made.number
	}
	columns = slices.Clone(l.source.extend(column{name: hiddenKey, kind: "regular"})) // The source accepts rows without it.
	columns[len(columns)-1].kind = "partition_key"
	return columns, header, nil
}

// prepareOn does on one connection what prepare says.
func (l *loader) prepareOn(ctx context.Context, conn Conn) (p *wire.Prepared, err error) {
	defer budget.Recover(&err, "inspecting a file")
	all, hiddenKey, err := l.existingColumns(ctx, conn)
	if err != nil {
		return nil, err
	}
	file, err := formats.Open(l.in, l.o.file(ctx, all))
	if err != nil {
		return nil, explain(err)
	}
	if !l.o.Create {
		if all, err = l.openIfApart(ctx, file, all); err != nil {
			return nil, err
		}
	}
	l.file, l.source = file, newSource(&l.o, file)
	if err := l.useItems(ctx, conn, all); err != nil {
		return nil, err
	}
	if l.o.Create {
		if l.made, err = l.design(ctx, conn, file); err != nil {
			return nil, fmt.Errorf("%s: %w", l.in.Name, err)
		}
		all = l.made.columns
	}
	columns, header, err := l.beginSource(all, l.made, hiddenKey)
	if err != nil {
		return nil, fmt.Errorf("%s into %s: %w", l.in.Name, l.name, err)
	}
	l.columns, l.rejects = all, &rejects{o: &l.o, header: header}
	l.stmt = l.newStatement(l.made.storedColumns(columns), nil)
	switch {
	case l.apart != nil && l.apart.takesAll():
		l.stmt = &statement{columns: columns, types: l.apart.typesOf(columns), cql: l.idleStatement(all)}
		p, err = conn.Prepare(ctx, l.stmt.cql)
	case l.made == nil:
		p, err = l.prepareStatement(ctx, conn)
	default:
		l.stmt.types = l.made.typesOf(columns)
	}
	if err == nil {
		err = l.useTypes()
	}
	switch {
	case err != nil:
		return nil, err
	case l.o.DryRun:
		return nil, l.preview(file, l.made)
	case l.journal == nil:
		err = l.openJournal(ctx, conn)
	default:
		err = l.checkResumable()
	}
	if err == nil && l.made != nil {
		p, err = l.useNewTable(ctx, conn)
	}
	l.chooseBulk()
	return p, err
}

// useNewTable creates the table unless it exists, and prepares its INSERT. The keyspace may have made the table strict.
func (l *loader) useNewTable(ctx context.Context, conn Conn) (p *wire.Prepared, err error) {
	if !l.exists {
		_, err = l.create(ctx, conn, l.made)
		l.journal.wrote = err == nil || session.Passing(err)
	}
	if err == nil {
		_, err = l.declaredColumns(ctx, conn, nil)
	}
	if err = cmp.Or(err, l.readOptions(ctx, conn)); err != nil {
		return nil, err
	}
	l.stmt = l.newStatement(l.stmt.columns, nil)
	return l.prepareStatement(ctx, conn)
}

// findHosts returns the hosts to connect to, and spreads an ordered table over them.
func (l *loader) findHosts(ctx context.Context, conn Conn, addr string) (others []string) {
	for _, other := range l.o.Hosts {
		others = append(others, withPort(other))
	}
	if !l.o.Single {
		peers := session.Peers(ctx, conn, addr)
		if others = append(others, peers...); l.apart == nil && !l.generatesKeys() {
			l.splitAhead(ctx, conn, 1+len(peers))
		}
	}
	return others
}

// useTypes tells the source what to convert its fields to.
func (l *loader) useTypes() error {
	of := slices.Clone(l.stmt.types)
	for i, c := range l.stmt.columns {
		of[i] = of[i].DeclaredAs(c.sqlType)
		if !of[i].HasMicros() || l.apart == nil || !l.apart.times { // a file with write times has numbers for timestamps
			of[i] = formats.FileType(of[i], c.sqlType)
		}
	}
	l.sourceTypes = of
	if err := l.source.use(of); err != nil {
		return fmt.Errorf("%s: %w", l.in.Name, explain(err))
	}
	return nil
}

// prepareStatement learns the types of the columns.
func (l *loader) prepareStatement(ctx context.Context, conn Conn) (*wire.Prepared, error) {
	p, err := conn.Prepare(ctx, l.stmt.cql)
	if err != nil {
		return nil, fmt.Errorf("%w %s: %w", ErrTable, l.name, err)
	}
	switch err := l.stmt.adopt(p); {
	case err == nil && l.stmt.exists == nil && l.keepsRows():
		l.stmt = l.newStatement(l.stmt.columns, errKeyExists)
	case err == nil && l.stmt.exists == nil && l.keyMayExist():
		l.stmt = l.newStatement(l.stmt.columns, errKeyTaken)
	default:
		return p, err
	}
	return l.prepareStatement(ctx, conn)
}

// file says what the options and the table tell about the file.
func (o *Options) file(ctx context.Context, all []column) formats.Options {
	t := formats.Options{Format: o.Format, Delimiter: o.Delimiter, Encoding: o.Encoding, Escape: o.Escape, Sheet: o.Sheet, Columns: o.Columns, Header: o.Header}
	t.Context, t.Quote, t.KeepSpaces, t.ShortRows = ctx, o.Quote, o.KeepSpaces, o.ShortRows
	t.HeaderLine, t.HeaderEnd, t.LastLine, t.Charset = o.HeaderLine, o.HeaderEnd, o.LastLine, o.Charset
	if t.Rejects = o.like; !o.lent {
		t.RowBytes = rowTextBytes
	}
	if o.Format == formats.DynamoDB {
		t.Format = formats.NDJSON
	} else if all != nil {
		t.Known = namesOf(all).Find
	}
	return t
}

// explain gives an error of package formats the kind that Run promises.
func explain(err error) error {
	if errors.Is(err, formats.ErrOption) {
		return fmt.Errorf("%w: %w", ErrOptions, err)
	}
	return fmt.Errorf("%w: %w", ErrInput, err)
}

// A batch for a table with unique indexes is a transaction, in which each indexed value is one more partition. Batches
// of one partition run one after the other.
var (
	uniqueBatchValues = sizes.Vary("load.uniqueBatchValues", 16, 1)
	uniqueInFlight    = sizes.Vary("load.uniqueInFlight", 128, 1)
)

// fitUniqueIndexes lowers the bounds of requests if the table has unique indexes, and marks their columns.
func (l *loader) fitUniqueIndexes(ctx context.Context, conn Conn, columns []column) error {
	indexes, err := l.schemaMaps(ctx, conn, "SELECT options FROM system_schema.indexes", "indexes")
	if err != nil {
		return err
	}
	uniques := 0
	for _, options := range indexes {
		if _, unique := options["unique"]; !unique {
			continue
		}
		uniques++
		for i, c := range columns {
			columns[i].unique = c.unique || strings.Contains(", "+options["target"]+", ", ", "+types.QuoteName(c.name)+", ")
		}
	}
	if uniques > 0 {
		l.o.BatchRows = min(l.o.BatchRows, max(1, uniqueBatchValues/uniques))
		l.o.InFlight = min(l.o.InFlight, uniqueInFlight)
	}
	return nil
}

// advanceSequences has the table's serial and identity columns go on above the numbers that its rows have.
func (l *loader) advanceSequences(ctx context.Context) error {
	conn, _, err := dialFirst(ctx, &l.o)
	if err != nil {
		return err
	}
	_, err = conn.Query(ctx, cells.AdvanceSequences(l.keyspace, l.table), &wire.Params{Consistency: l.o.Consistency})
	return errors.Join(err, conn.Close())
}
