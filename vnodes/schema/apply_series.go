package schema

import (
	"maps"
	"slices"
	"strconv"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/types"
)

// The hidden key of a log table. The shard spreads the rows over the nodes, and the sequence number tells apart the
// rows that arrive in one millisecond.
const (
	LogShard    = "log_shard"
	LogArrival  = "arrival"
	LogSequence = "log_sequence"
)

// logKey returns the key columns of a new log table.
func logKey() (partition, clustering []*Column) {
	column := func(name string, kind ColumnKind, position int, of *types.Type, fill string) *Column {
		return &Column{
			Name: name, Kind: kind, Position: position, Type: of,
			Declaration: Declaration{Hidden: true, Default: fill},
		}
	}
	return []*Column{column(LogShard, PartitionKey, 0, types.IntType, "log_shard()")}, []*Column{
		column(LogArrival, Clustering, 0, types.TimestampType, "currenttimestamp()"),
		column(LogSequence, Clustering, 1, types.BigintType, "log_sequence()"),
	}
}

// Expiry is the part of an AlterTable that raises Series.Oldest. Its field names are stored.
type Expiry struct {
	Oldest int64
	// The change has no effect unless the table still has this storage id and this series option. So it cannot
	// overtake an ALTER TABLE that lengthens 'keep', or a TRUNCATE.
	Storage row.StorageID
	Option  string
	Closes  bool `msgpack:",omitempty"` // it raises Series.Closed instead
}

// Expire returns the change that drops the table's windows before oldest. REQUIRES: t is a series table.
func (t *Table) Expire(oldest int64) *Change {
	expiry := &Expiry{Oldest: oldest, Storage: t.Storage, Option: t.Options.Option(optionSeries)}
	return &Change{Op: AlterTable, IfExists: true, Keyspace: t.Keyspace, Name: t.Name, More: More{Expiry: expiry}}
}

// Closing makes a change of Table.Expire only close its windows: they are then due, whatever the table's 'keep'.
func (c *Change) Closing() *Change {
	c.More.Expiry.Closes = true
	return c
}

func (e *edit) expire(_ *Keyspace, t tableBuilder) error {
	x := e.ch.More.Expiry
	if x == nil || t.Series == nil || x.Storage != t.Storage || x.Option != t.Options.Option(optionSeries) {
		return nil
	}
	switch window := strconv.FormatInt(x.Oldest, 10); {
	case x.Closes && x.Oldest > t.Series.FirstOpen():
		t.Options.Extra[extraClosed] = window
	case !x.Closes && x.Oldest > t.Series.Oldest:
		if t.Options.Extra[extraOldest] = window; x.Oldest >= t.Series.FirstOpen() {
			delete(t.Options.Extra, extraClosed)
		}
	}
	return nil
}

// forgetExpiry lets a table that is emptied accept points of any age again. REQUIRES: t is the edit's own copy.
func (t tableBuilder) forgetExpiry() {
	if t.Series != nil {
		t.Options.Extra = maps.Clone(t.Options.Extra)
		delete(t.Options.Extra, extraOldest)
		delete(t.Options.Extra, extraClosed)
		t.indexSeries()
	}
}

func (t *Table) indexSeries() {
	if t.Series = t.Options.series(); t.Series != nil {
		t.Series.Log = t.HiddenKey() != nil
	}
}

// createSeries completes a new table that has the series option: one without a key gets that of a log table.
func (e *edit) createSeries(t tableBuilder) error {
	if t.Options.Extra[optionSeries] == "" {
		return nil
	}
	if err := t.Options.settleSeries(nil); err != nil {
		return about("WITH series", err)
	}
	if _, given := e.ch.Options["gc_grace_seconds"]; !given {
		t.Options.GCGraceSeconds = SeriesGCGrace
	}
	if len(t.PartitionKey)+len(t.Clustering) == 0 {
		for i, c := range t.Regulars {
			if slices.Contains([]string{LogShard, LogArrival, LogSequence}, c.Name) {
				return about(c.Name, invalid("A log table has a hidden column named %s: give your column another name", c.Name))
			}
			c.Order = i + 1
		}
		t.PartitionKey, t.Clustering = logKey()
	}
	t.indexSeries()
	return nil
}

// alterSeries completes the series option after an ALTER TABLE has set it. before has its keys until then.
func (t tableBuilder) alterSeries(given, before map[string]string) error {
	if _, ok := given[optionSeries]; !ok {
		return nil
	}
	if t.Series == nil {
		return about("WITH series", badOption("An ordinary table cannot become a series table: "+
			"create a new table WITH series and fill it with INSERT INTO … SELECT"))
	}
	err := t.Options.settleSeries(before)
	if t.Options.series().KeepRollup == 0 { // no query reads the rollups of its closed windows any more
		delete(t.Options.Extra, extraClosed)
	}
	return about("WITH series", err)
}

// checkSeries is what has to hold of a series table after CREATE and after ALTER.
func (t tableBuilder) checkSeries() error {
	if t.Series == nil {
		return nil
	}
	for _, c := range slices.Concat(t.Statics, t.Regulars) {
		switch {
		case c.Type.IsMultiCell():
			return about(c.Name, invalid("A series table cannot have the non-frozen column %s: declare it as frozen<%s>", c.Name, c.Type))
		case c.Kind == Static && t.Series.Log:
			return about(c.Name, invalid("A log table cannot have the static column %s, because it has no PRIMARY KEY", c.Name))
		}
	}
	switch {
	case t.Options.DefaultTTL != 0:
		return about("WITH default_time_to_live", badOption("A series table cannot have a default_time_to_live: "+
			"use WITH series = {'keep': '%ds'}", t.Options.DefaultTTL))
	case t.Series.Rollup > 0 && t.Series.Log:
		return t.Supports(TraitRollups)
	}
	if err := t.checkSeriesKey(); err != nil {
		return err
	}
	return t.checkKeepRollup()
}

func (t tableBuilder) checkSeriesKey() error {
	const example = "as in PRIMARY KEY (host, at)"
	if len(t.Clustering) == 0 {
		return about("WITH series", invalid("A series table requires its time as the first clustering column, %s. "+
			"For a log table, declare no PRIMARY KEY", example))
	}
	at, hasUnit := t.Clustering[0], t.Options.Map(optionSeries)["unit"] != ""
	switch kind := at.Type.Kind; {
	case kind != types.Timestamp && kind != types.Timeuuid && kind != types.Bigint:
		return about(at.Name, invalid("The first clustering column of a series table is its time, %s: "+
			"%s must be a timestamp, a timeuuid or a bigint, not %s", example, at.Name, at.Type))
	case kind == types.Bigint && !hasUnit:
		return about("WITH series", badOption("The time column %s is a bigint, so the series option requires its 'unit': "+
			"'s', 'ms', 'us' or 'ns' since 1970", at.Name))
	case kind != types.Bigint && hasUnit:
		return about("WITH series", badOption("The series sub-option 'unit' applies only to a bigint time column, "+
			"and %s is a %s", at.Name, at.Type))
	case t.Series.Log:
		return t.checkLogKey()
	}
	return nil
}

// checkLogKey refuses changes of a log table's hidden key, which DESCRIBE could not show.
func (t tableBuilder) checkLogKey() error {
	same := func(a, b *Column) bool { return a.Name == b.Name && a.Declaration == b.Declaration && a.none() }
	partition, clustering := logKey()
	if !slices.EqualFunc(t.PartitionKey, partition, same) || !slices.EqualFunc(t.Clustering, clustering, same) {
		return invalid("The hidden key of log table %s cannot be declared or altered", t.FullName())
	}
	return nil
}

// checkSeriesIndex refuses an index that would have an entry for each point.
func (t *Table) checkSeriesIndex(c *Column) error {
	if t.Series == nil || c.Kind == Static || c.Kind == PartitionKey {
		return nil
	}
	return about(c.Name, invalid("Cannot index column %s of series table %s: only partition key and static columns "+
		"can be indexed. SQL filters on the other columns without an index", c.Name, t.FullName()))
}
