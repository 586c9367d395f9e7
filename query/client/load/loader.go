package load

import (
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

// loader is one load: it reads, converts and groups rows, and gives them to the sender.
type loader struct {
	o               Options
	in              *formats.Input
	name            dbname.Table
	keyspace, table string // as they are stored
	started         time.Time

	file       *formats.File
	source     rowSource
	apart      *apart // nil: one INSERT can write every row
	stmt       *statement
	hosts      *hosts
	sender     *sender
	rejects    *rejects
	groups     *groups
	bulk       *bulk // nil: each request has one partition
	nulls      nulls
	bar        *bar
	stamp      int64 // the last row's timestamp, µs
	stampBytes []byte
	number     int64 // the last row read
	result     Summary

	isNodedb, transactional bool // of the server, and of the table
	strict                  bool // the table overwrites a row only with USING UPSERT
	bulkRows                int  // of a batch of many partitions (bulk.go); 0: the table takes none

	series  bool              // the table is a series table: see series.go
	stamped map[uint64]bool   // the keys of its rows that have the timestamp stamp
	statics map[uint64]uint64 // their static values by partition, both as hashes

	ordered     bool          // the table is ordered: see ordered.go
	sourceTypes []*types.Type // what the source converts its fields to

	numbered bool    // the key is the row's number, which never repeats
	log      *logKey // nil unless the loader draws the key of a log table
	drawsKey bool    // the key is hidden: see hiddenkey.go

	counters bool // the table has counters: see counters.go

	refersToItself bool // by a foreign key: see postpone.go

	defaults map[string]string // by column, as CQL
	key      defaultKey
	optional []optionalColumn
}

func (l *loader) run(ctx context.Context) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	if err := l.prepare(ctx); err != nil || l.o.DryRun {
		return err
	}
	if drawn, _ := l.sequences(); drawn { // a number that a row already has is of no use
		if err := l.advanceSequences(ctx); err != nil {
			return fmt.Errorf("%w %s: its sequence could not be advanced, so it might give numbers that rows already have: %w",
				ErrTable, l.name, err)
		}
	}
	l.sender = newSender(&l.o, l.stmt, l.hosts, l.rejects, fail)
	// Retries end with ctx; what is in flight then has a moment for its answer before the connections go.
	stopping := context.AfterFunc(ctx, func() {
		time.AfterFunc(stopGrace, l.hosts.stop)
	})
	l.sender.postpones = l.refersToItself
	if l.bulkRows > 0 {
		l.bulk = l.startBulk(ctx)
	}
	l.bar = startBar(l)
	if l.apart != nil {
		l.apart.begin(ctx, l.stmt.columns)
	}
	err := l.read(ctx)
	if l.bulk != nil {
		l.bulk.close()
	}
	if l.apart != nil {
		l.apart.close()
	}
	l.sender.sendPostponed(ctx)
	l.sender.jobs.Wait()
	stopping()
	connected := l.hosts.connected()
	l.hosts.close()
	l.bar.finish()
	l.result.Hosts = connected // only now: the bar reads the result
	if cause := context.Cause(ctx); cause != nil {
		err = cause
		if !errors.Is(err, ErrStopped) {
			err = fmt.Errorf("%w after row %d: %w", ErrStopped, l.number, cause)
		}
	}
	return errors.Join(err, l.rejects.close())
}

// prepare connects, learns the table's columns, reads the header and prepares the statement. Nothing is written before all of it holds.
func (l *loader) prepare(ctx context.Context) error {
	conn, err := dialSetup(ctx, &l.o)
	if err != nil {
		return err
	}
	others, p, err := l.prepareOn(ctx, conn, conn.addr)
	if err == nil {
		l.findOptional()
		l.noteUpserts()
	}
	if err != nil || l.o.DryRun {
		_ = conn.Close()
		return err
	}
	// Connections outlive ctx for a moment (run), hence the context without its end.
	l.hosts = newHosts(context.WithoutCancel(ctx), &l.o, l.stmt.cql, conn.Conn, conn.addr, p, others)
	return nil
}

// report adds to the result how the file was understood, and what the table doesn't hold as the file has it.
func (l *loader) report() {
	if l.file == nil {
		return
	}
	l.result.Skipped, l.result.SkippedLines = l.file.Skipped()
	var rounded, overwritten []string
	l.result.Rounded, rounded = l.file.Losses()
	l.result.Overwritten, overwritten = l.o.keys.report()
	l.result.Notes = slices.Concat(l.file.Notes, l.result.Notes, rounded, overwritten, l.nulls.report(), l.reportDefaults())
}

func (l *loader) summary() Summary {
	s := l.result
	s.Table = l.keyspace + "." + l.table
	if l.o.Database != "" {
		s.Table = l.o.Table
	}
	if l.name.Database != "" {
		s.FullName = l.name.String()
	}
	s.Seconds = time.Since(l.started).Seconds()
	s.Bytes = l.in.Read.Load()
	if l.sender != nil {
		s.Rows, s.Requests, s.Retries = l.sender.rows.Load(), l.sender.requests.Load(), l.sender.retries.Load()
	}
	if l.rejects != nil {
		if s.Rejects = l.rejects.total(); s.Rejects > 0 && l.o.Rejected == nil {
			s.RejectsFile = l.rejects.path
		}
	}
	if s.Seconds > 0 {
		s.RowsPerSec = float64(s.Rows) / s.Seconds
	}
	return s
}

// read takes rows from the input to its end. Rows wait in groups until a window is full or the input would have to be waited for.
func (l *loader) read(ctx context.Context) (err error) {
	defer budget.Recover(&err, "reading a file")
	l.source.beforeWait(func() { l.flush(ctx) })
	if l.bulk != nil && l.in.Size > 0 && !l.o.lent && l.o.Derive == nil {
		switch source := l.source.(type) {
		case *csvSource:
			source.ahead.readAhead()
		case *jsonSource:
			source.ahead.readAhead()
		}
	}
	for ctx.Err() == nil {
		w, bad, err := l.source.next()
		switch {
		case err == io.EOF:
			l.flush(ctx)
			if note := l.source.note(); note != "" {
				l.result.Notes = append(l.result.Notes, note)
			}
			return nil
		case err != nil:
			l.flush(ctx)
			return fmt.Errorf("%w: %s, after row %d: %w", ErrInput, l.in.Name, l.number, err)
		}
		if err := l.take(ctx, w, bad); err != nil {
			return err
		}
	}
	l.flush(ctx)
	return nil
}

// take puts one row into its group, or among the rejects.
func (l *loader) take(ctx context.Context, w *row, bad *reject) error {
	l.number++
	if l.number <= l.o.Skip {
		return nil
	}
	if bad != nil {
		if err := l.rejects.add(bad); err != nil {
			l.flush(ctx)
			return err
		}
		return nil
	}
	if len(l.key.markers) > 0 {
		l.awaitKey(ctx, w)
		return nil
	}
	l.countLacking(w)
	var key uint64 // its hash, unless it cannot repeat
	if l.log != nil {
		l.log.draw(w, l.o.Now())
	} else if l.drawsKey {
		w.drawKey()
	} else if !l.numbered {
		l.o.keys.add(w, l.stmt)
		key = l.o.keys.last
	}
	l.write(ctx, w, key)
	return nil
}

// write gives a complete row its timestamp, and puts it into its group. key is the hash of its primary key.
func (l *loader) write(ctx context.Context, w *row, key uint64) {
	if l.apart == nil && l.mustSplit(w) {
		var err error
		if l.apart, err = l.openApart(ctx, false); err != nil {
			l.sender.rejectAll([]*row{w}, err)
			return
		}
		l.apart.begin(ctx, l.stmt.columns)
	}
	apart := l.apart != nil && (l.apart.takesAll() || w.lacksClustering(l.stmt.columns) || l.mustSplit(w))
	l.nulls.apply(w, l.stmt.columns, apart)
	if !l.series || !l.sharesStamp(w, key) {
		l.stamp = max(l.stamp+1, l.o.Now().UnixMicro())
		l.stampBytes = types.AppendInt64(make([]byte, 0, 8), l.stamp)
	}
	w.set(len(w.values)-1, l.stampBytes)
	if apart {
		l.apart.submit(w)
		return
	}
	if l.bulk != nil {
		l.bulk.add(w)
		w.release()
		return
	}
	if full := l.groups.add(w, l.o.BatchRows); full != nil {
		l.sender.submit(ctx, full.rows)
	}
	if l.groups.rows >= windowRows || l.groups.size >= windowBytes {
		l.flush(ctx)
	}
}

// flush passes on the rows that wait for others.
func (l *loader) flush(ctx context.Context) {
	l.giveKeys(ctx)
	if l.bulk != nil {
		clear(l.stamped) // so that the next row gets a new timestamp
		l.bulk.pass()
		return
	}
	for _, g := range l.groups.take() {
		if len(g.rows) > 0 {
			l.sender.submit(ctx, g.rows)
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
	case l.o.Create:
		if err = mustBeNew(err); err != nil {
			err = fmt.Errorf("%w %s: %w", ErrTable, l.name, err)
		}
		return nil, "", err
	case err != nil:
		return nil, "", err
	}
	if err = l.checkCounters(); err != nil {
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
	columns, header, err = l.source.begin(all)
	switch {
	case err != nil:
	case l.drawsKey:
		columns = l.source.numbered(column{name: hiddenKey, kind: "partition_key"})
	case made != nil && made.number != "":
		l.numbered = true
		columns = l.source.numbered(column{name: made.number, kind: "partition_key"})
	}
	return columns, header, err
}

// prepareOn does on one connection what prepare says.
func (l *loader) prepareOn(ctx context.Context, conn Conn, addr string) (others []string, p *wire.Prepared, err error) {
	defer budget.Recover(&err, "inspecting a file")
	all, hiddenKey, err := l.existingColumns(ctx, conn)
	if err != nil {
		return nil, nil, err
	}
	file, err := formats.Open(l.in, l.o.file(ctx, all))
	if err != nil {
		return nil, nil, explain(err)
	}
	if !l.o.Create {
		if all, err = l.openIfApart(ctx, file, all); err != nil {
			return nil, nil, err
		}
	}
	l.file, l.source = file, newSource(&l.o, file)
	if err := l.useItems(ctx, conn, all); err != nil {
		return nil, nil, err
	}
	var made *design
	if l.o.Create {
		if made, err = l.design(ctx, conn, file); err != nil {
			return nil, nil, fmt.Errorf("%s: %w", l.in.Name, err)
		}
		all = made.columns
	}
	columns, header, err := l.beginSource(all, made, hiddenKey)
	if err != nil {
		return nil, nil, fmt.Errorf("%s into %s: %w", l.in.Name, l.name, err)
	}
	l.stmt = l.newStatement(made.storedColumns(columns), l.o.TTL, false)
	if l.apart != nil && l.apart.takesAll() {
		l.stmt = &statement{columns: columns, types: l.apart.typesOf(columns), cql: l.idleStatement(all)}
		p, err = conn.Prepare(ctx, l.stmt.cql)
		if err != nil {
			return nil, nil, err
		}
	} else if made == nil {
		if p, err = l.prepareStatement(ctx, conn); err != nil {
			return nil, nil, err
		}
	} else {
		l.stmt.types = made.typesOf(columns)
	}
	if err := l.useTypes(ctx, conn); err != nil {
		return nil, nil, err
	}
	if l.o.DryRun {
		return nil, nil, l.preview(file, made)
	}
	if made != nil {
		if p, err = l.create(ctx, conn, made); err != nil {
			return nil, nil, err
		}
	}
	if p, err = l.allowOverwrites(ctx, conn, p); err != nil {
		return nil, nil, err
	}
	if err := l.chooseBulk(ctx, conn); err != nil {
		return nil, nil, err
	}
	l.prepareNulls(ctx, conn, all)
	l.groups = newGroups(columns)
	l.rejects = &rejects{path: l.o.Rejects, header: header, most: l.o.MaxRejects, to: l.o.Rejected, account: l.o.account}
	return l.findHosts(ctx, conn, addr, all), p, nil
}

// allowOverwrites returns the prepared INSERT p of a table that the load has created, or another if its keyspace has
// made that table strict.
func (l *loader) allowOverwrites(ctx context.Context, conn Conn, p *wire.Prepared) (*wire.Prepared, error) {
	if !l.o.Create || l.stmt.conditional {
		return p, nil
	}
	if err := l.readOptions(ctx, conn); err != nil || !l.strict {
		return p, err
	}
	l.stmt.cql = l.newStatement(l.stmt.columns, l.o.TTL, false).cql
	return conn.Prepare(ctx, l.stmt.cql)
}

// findHosts returns the hosts to connect to, and spreads an ordered table over them.
func (l *loader) findHosts(ctx context.Context, conn Conn, addr string, all []column) (others []string) {
	for _, other := range l.o.Hosts {
		others = append(others, withPort(other))
	}
	if !l.o.Single {
		peers := session.Peers(ctx, conn, addr)
		if others = append(others, peers...); l.apart == nil && !l.drawsKey && len(l.key.markers) == 0 {
			l.splitAhead(ctx, conn, all, 1+len(peers))
		}
	}
	return others
}

// useTypes tells the source what to convert its fields to.
func (l *loader) useTypes(ctx context.Context, conn Conn) error {
	var rows [][][]byte
	res, err := conn.Query(ctx, cells.SQLTypesQuery, &wire.Params{Consistency: 1, Values: [][]byte{[]byte(l.keyspace), []byte(l.table)}})
	if err == nil {
		rows, err = res.All()
	}
	declared, err := cells.SQLTypes(rows, err)
	if err != nil {
		return fmt.Errorf("%w %s: reading its columns: %w", ErrTable, l.name, err)
	}
	of := slices.Clone(l.stmt.types)
	for i, c := range l.stmt.columns {
		of[i] = of[i].DeclaredAs(declared[c.name])
		if !of[i].HasMicros() || l.apart == nil || !l.apart.times { // a file with write times has numbers for timestamps
			of[i] = formats.FileType(of[i], declared[c.name])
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
	if err := l.stmt.adopt(p); err != nil || l.stmt.conditional || !l.keyMayExist() {
		return p, err
	}
	l.stmt = l.newStatement(l.stmt.columns, l.o.TTL, true)
	return l.prepareStatement(ctx, conn)
}

// file says what the options and the table tell about the file.
func (o *Options) file(ctx context.Context, all []column) formats.Options {
	t := formats.Options{Format: o.Format, Delimiter: o.Delimiter, Encoding: o.Encoding, Escape: o.Escape, Sheet: o.Sheet, Columns: o.Columns, Header: o.Header}
	t.Context, t.Quote, t.KeepSpaces, t.ShortRows = ctx, o.Quote, o.KeepSpaces, o.ShortRows
	t.HeaderLine, t.HeaderEnd, t.LastLine, t.Charset = o.HeaderLine, o.HeaderEnd, o.LastLine, o.Charset
	if !o.lent {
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
	indexes, err := schemaMaps(ctx, conn, "SELECT options FROM system_schema.indexes", l.keyspace, l.table, "indexes")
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
