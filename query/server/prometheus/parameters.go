package prometheus

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"time"

	"github.com/prometheus/common/model"
)

// farthest bounds times, in milliseconds before and after 1970, so that sums of times and durations don't overflow.
const farthest = 1 << 60

// The texts with which Prometheus' clients ask for all times. Their years have too many digits for time.Parse.
const (
	earliestText = "-292273086-05-16T16:47:06Z"
	latestText   = "292277025-08-18T07:12:54.999999999Z"
)

// moment reads a parameter in seconds since 1970 or in RFC 3339, as milliseconds.
func (c *call) moment(name string, absent int64) (int64, error) {
	text := c.form.Get(name)
	switch text {
	case "":
		return absent, nil
	case earliestText:
		return -farthest, nil
	case latestText:
		return farthest, nil
	}
	if seconds, err := strconv.ParseFloat(text, 64); err == nil && !math.IsNaN(seconds) {
		return int64(max(-farthest, min(farthest, math.Round(seconds*1000)))), nil
	}
	at, err := time.Parse(time.RFC3339Nano, text)
	if err != nil {
		return 0, badData(name, fmt.Sprintf("cannot parse %.100q to a valid timestamp", text))
	}
	return at.UnixMilli(), nil
}

// period reads start and end. They default to all times.
func (c *call) period() (start, end int64, err error) {
	start, early := c.moment("start", -farthest)
	end, late := c.moment("end", farthest)
	return start, end, errors.Join(early, late)
}

// duration reads a positive parameter in seconds, or with units as in 1h30m.
func (c *call) duration(name string, absent time.Duration) (time.Duration, error) {
	text := c.form.Get(name)
	if text == "" {
		return absent, nil
	}
	d, err := model.ParseDuration(text)
	if seconds, notNumber := strconv.ParseFloat(text, 64); notNumber == nil && math.Abs(seconds) < math.MaxInt64/1e9 {
		d, err = model.Duration(math.Round(seconds*1e9)), nil
	}
	switch {
	case err != nil:
		return 0, badData(name, fmt.Sprintf("cannot parse %.100q to a valid duration", text))
	case d == 0 && name == "lookback_delta":
		return absent, nil
	case time.Duration(d) < time.Millisecond:
		return 0, badData(name, "it must be at least 1ms")
	}
	return time.Duration(d), nil
}

// limit reads the most results that are wanted. Without the parameter, or with 0, all are.
func (c *call) limit(name string) (int, error) {
	text := c.form.Get(name)
	n, err := strconv.Atoi(text)
	switch {
	case text == "" || err == nil && n == 0:
		return math.MaxInt, nil
	case err != nil || n < 0:
		return 0, badData(name, fmt.Sprintf("%.100q is not a number from 0 up", text))
	}
	return n, nil
}

// limitOfMetadata is limit for the endpoint at which a negative number asks for all.
func (c *call) limitOfMetadata(name string) (int, error) {
	if n, err := strconv.Atoi(c.form.Get(name)); err == nil && n < 0 {
		return math.MaxInt, nil
	}
	return c.limit(name)
}

// truncated cuts a list to a limit, and warns if that left something out.
func truncated[S ~[]E, E any](c *call, list S, limit int) S {
	if len(list) <= limit {
		return list
	}
	c.warnings = append(c.warnings, "results truncated due to limit")
	return list[:limit]
}
