package eval

import (
	"context"
	"errors"
	"time"

	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/vnodes/types"
)

// The functions in this file are for callers outside query/sql. They return errors instead of calling Fail.

// ErrNoCast means that SQL has no cast between two types.
var ErrNoCast = errors.New("there is no cast between these types")

// ParseValue converts text to a CQL value of type t, as CAST does.
func ParseValue(t *types.Type, text string, in Input) (value []byte, err error) {
	defer Catch(&err)
	return in.Parse(t, text).Value(0), nil
}

// MicrosOrError is Micros. A stored timestamp can be too far from 1970 for it.
func (v *Vector) MicrosOrError(i int) (micros int64, err error) {
	defer Catch(&err)
	return v.Micros(i), nil
}

// CastValue converts a CQL value from one type to another, as CAST does.
func CastValue(value []byte, from, to *types.Type) ([]byte, error) {
	return CastValueIn(value, from, to, time.UTC)
}

// CastValueIn is CastValue in a session's time zone.
func CastValueIn(value []byte, from, to *types.Type, zone *time.Location) (converted []byte, err error) {
	defer Catch(&err)
	cast := Cast(Constant(from, value), to)
	if cast == nil {
		return nil, ErrNoCast
	}
	run := &Run{Ctx: context.Background(), Now: time.Now()}
	if zone != time.UTC {
		run.Session = &settings.Session{Values: map[string]string{settings.TimeZone: zone.String()}}
	}
	return run.Scalar(cast).Value(0), nil
}

// DecodeRows converts the n rows of a CQL result to one vector for each column.
func DecodeRows(rows []byte, n int, of []*types.Type) (columns []*Vector, err error) {
	defer Catch(&err)
	return Decode(rows, n, of), nil
}
