package formats

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"strings"
	"time"

	"github.com/nodedb/nodedb/query/postgres/arraytext"
	"github.com/nodedb/nodedb/query/postgres/datetime"
	"github.com/nodedb/nodedb/vnodes/types"
)

// This file reads values as PostgreSQL's COPY and psql write them. PostgreSQL accepts much more, such as "now" for a
// date and "5" for an interval. In a file, those would be guesses.

var (
	postgresMoment   = regexp.MustCompile(`^(-?infinity|\d{4,}-\d\d-\d\d([ T][\d:.]+([+-][\d:]+)?)?( BC)?)$`)
	postgresInterval = regexp.MustCompile(`\d (year|mon|day|hour|min|sec)|\d:\d\d:\d\d|^P[T\d-]`)

	errNullElement = errors.New("the value has a null element, which CQL can't store; a text column accepts it as JSON")
)

// parsePrinted reads a value in the text form of CQL, or else in that of PostgreSQL.
func parsePrinted(t *types.Type, text string) ([]byte, error) {
	if isArrayText(t, text) {
		return parseElements(t, func(visit func(string, bool) error) error { return arraytext.Split(text, visit) })
	}
	v, err := storedType(t).ParseText(text)
	switch {
	case err == nil:
	case t.Kind == types.Blob && strings.HasPrefix(text, `\x`):
		return t.ParseText("0" + text[1:])
	case t.Kind == types.Duration && postgresInterval.MatchString(text):
		return parseInterval(t, text)
	case t.Kind == types.Date && postgresMoment.MatchString(text) && !strings.Contains(text, ":"):
		days, err := datetime.ParseDate(text, datetime.Session{Zone: time.UTC})
		return types.AppendUint32(nil, uint32(days+types.DateCenter)), err
	case t.Kind == types.Timestamp && postgresMoment.MatchString(text):
		n, err := datetime.ParseInstant(text, datetime.Session{Zone: time.UTC})
		return types.AppendInt64(nil, types.MillisOfMicros(n)), err
	}
	return v, err
}

// isArrayText reports whether a text is an array such as {1,2}. A set has braces in CQL too, and that reading wins
// unless the text has double quotes before any single quote.
func isArrayText(t *types.Type, text string) bool {
	if !strings.HasPrefix(text, "{") {
		return false
	}
	if t.Kind != types.Set || len(t.Elems[0].Elems) > 0 {
		return t.Kind == types.List || t.Kind == types.Vector
	}
	quote := strings.IndexAny(text, `'"`)
	return quote >= 0 && text[quote] == '"'
}

// parseElements makes a list, set or vector of the texts that each visits.
func parseElements(t *types.Type, each func(visit func(text string, null bool) error) error) ([]byte, error) {
	element := Reading{Type: t.Elems[0], null: new(string)}
	list, count := types.AppendCount(nil, 0), 0
	err := each(func(text string, null bool) error {
		v, err := element.Parse(text, true)
		switch {
		case null && t.AllowsNulls():
			v, err = nil, nil
		case null || err == nil && v == nil:
			return errNullElement
		case len(list) > MaxRowBytes:
			return fmt.Errorf("the value is over the limit of %d MiB as %s", MaxRowBytes>>20, t)
		}
		list, count = types.AppendElement(list, v), count+1
		return err
	})
	if err != nil {
		return nil, err
	}
	copy(list, types.AppendCount(nil, count))
	if t.Kind == types.Vector {
		return new(conversion).appendVector(nil, t, types.NewList(element.Type, true), list)
	}
	return t.Canonical(list), nil
}

// roundedInArray is Reading.Rounded for the text of an array that parsePrinted has accepted.
func roundedInArray(t *types.Type, text string) (rounded bool) {
	element := Reading{Type: t.Elems[0], Spelling: Spelling{Decimal: '.'}}
	err := arraytext.Split(text, func(text string, _ bool) error {
		v, err := element.Parse(text, true)
		rounded = rounded || element.Rounded(text, v)
		return err
	})
	return err == nil && rounded
}

func parseInterval(t *types.Type, text string) ([]byte, error) {
	n, err := datetime.ParseInterval(text, datetime.Fields{})
	if err != nil {
		return nil, err
	}
	if n.Micros > math.MaxInt64/1000 || n.Micros < math.MinInt64/1000 {
		return nil, fmt.Errorf("the interval %q has more hours than a duration can hold", clip(text))
	}
	d := types.DurationValue{Months: int32(n.Months), Days: int32(n.Days), Nanos: 1000 * n.Micros}
	v := types.AppendDuration(nil, d)
	return v, t.Validate(v)
}
