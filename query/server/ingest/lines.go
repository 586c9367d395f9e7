package ingest

import (
	"bytes"
	"errors"
	"fmt"
	"hash/maphash"
	"math"
	"time"

	"github.com/nodedb/nodedb/query/formats/lineproto"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// MeasurementTag keeps the name of a measurement that a table cannot have. It tells a.b from a_b where they share a table.
const MeasurementTag = "_measurement"

// maxQuotedBytes is how much of a malformed line an error shows.
const maxQuotedBytes = 120

// lines is the state of one text in line protocol.
type lines struct {
	lineproto.Parser
	w         *Writer
	precision int64
	now       int64
	early     int  // times that are in 1970, after its first moment
	later     bool // some time is not in 1970

	measurement string // of the last new series
	table       *Table
	renamed     bool
}

// knownSeries is what a series key, as it is written, stands for.
type knownSeries struct {
	key    []byte // in the text
	table  int32
	series Series
}

// AddLines adds the points of a text in InfluxDB's line protocol, and rejects its bad lines. An error is Fatal.
// REQUIRES: the target's Unit is a nanosecond.
func (w *Writer) AddLines(text []byte, precision time.Duration) error {
	defer func() {
		w.byKey.reset()
		clear(w.known)
		w.known = w.known[:0]
	}()
	l := lines{w: w, precision: int64(precision), now: w.now.Truncate(precision).UnixNano()}
	for l.Reset(text); l.Next(); {
		switch err := l.add(); {
		case err == nil:
		case Fatal(err):
			return err
		default:
			points := 1
			if l.Err != nil {
				points = l.Dropped()
			}
			w.Reject(points, l.placed(err))
			if err := w.charge(1); err != nil { // notices a cancellation now and then
				return err
			}
		}
	}
	if l.early > 0 && !l.later {
		w.result.Warning = fmt.Sprintf("all times are in 1970 with the precision %v; check the parameter precision", precision)
	}
	return nil
}

// malformedError is about the syntax of a line.
type malformedError struct{ error }

// placed adds the line to an error, unless it is about all lines of a table.
func (l *lines) placed(err error) error {
	if !l.w.Explains() || l.table != nil && errors.Is(err, l.table.refusal) {
		return err
	}
	if _, ok := errors.AsType[malformedError](err); ok {
		first, _, _ := bytes.Cut(l.Text(), []byte{'\n'})
		return fmt.Errorf("line %d: unable to parse '%.*s': %w", l.Line, maxQuotedBytes, first, err)
	}
	return fmt.Errorf("line %d: %w", l.Line, err)
}

func (l *lines) add() error {
	if l.Err != nil {
		return malformedError{l.Err}
	}
	at, err := l.time()
	if err != nil {
		return err
	}
	s, err := l.find()
	if err != nil {
		return err
	}
	t := l.w.tables[s.table]
	if !l.HasTime && !t.layout.nanos { // the node chooses the time, and so its precision
		at -= at % int64(t.layout.tick)
	}
	return t.Add(s.series, at, l.Fields)
}

// find returns the line's series.
func (l *lines) find() (*knownSeries, error) {
	w := l.w
	hash := maphash.Bytes(hashSeed, l.Key)
	w.byKey.reserve(1)
	slot := w.byKey.find(hash, placeBits, func(place uint64) bool { return bytes.Equal(w.known[place-1].key, l.Key) })
	if *slot != 0 {
		return &w.known[*slot&placeBits-1], nil
	}
	s, err := l.newSeries()
	if err != nil {
		return nil, err
	}
	w.known = append(w.known, s)
	w.byKey.fill(slot, hash, placeBits, uint64(len(w.known)))
	return &w.known[len(w.known)-1], nil
}

func (l *lines) newSeries() (knownSeries, error) {
	measurement, tags, err := l.Series()
	if err != nil {
		return knownSeries{}, malformedError{err}
	}
	if l.table == nil || string(measurement) != l.measurement {
		if len(measurement) > schema.MaxTableName {
			return knownSeries{}, fmt.Errorf("the name of a measurement has %d bytes; the limit is %d", len(measurement), schema.MaxTableName)
		}
		l.measurement = string(measurement)
		l.renamed = Name(l.measurement) != l.measurement
		if l.table, err = l.w.measurement(l.measurement); err != nil {
			l.measurement = "" // which no line has
			return knownSeries{}, err
		}
	}
	if l.renamed {
		tags = append(tags, Tag{Name: []byte(MeasurementTag), Value: measurement})
	}
	series, err := l.table.Series(tags)
	if err != nil {
		return knownSeries{}, err
	}
	return knownSeries{l.Key, l.table.index, series}, nil
}

// time returns the line's time in nanoseconds.
func (l *lines) time() (int64, error) {
	if !l.HasTime {
		return l.now, nil
	}
	if l.precision > 1 && (l.Time > math.MaxInt64/l.precision || l.Time < math.MinInt64/l.precision) {
		return 0, fmt.Errorf("time outside range: %d is not between the years 1678 and 2262; check the parameter precision", l.Time)
	}
	at := l.Time * l.precision
	if at < 0 || at >= int64(365*24*time.Hour) {
		l.later = true
	} else if at > 0 {
		l.early++
	}
	if at > 0 && at < l.now/500 {
		return at, l.checkUnit(at)
	}
	return at, nil
}

// checkUnit refuses a time early in 1970 that would be about now in a larger unit.
func (l *lines) checkUnit(at int64) error {
	const near = int64(schema.MaxAhead)
	for factor := int64(1000); factor <= int64(time.Second); factor *= 1000 {
		if at >= (l.now-near)/factor && at <= (l.now+near)/factor {
			return fmt.Errorf("the time %d is in 1970, but would be about now in units of %v; check the parameter precision",
				l.Time, time.Duration(factor*l.precision))
		}
	}
	return nil
}
