package schema

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
)

// A series table's entries in TableOptions.Extra: its option, as a map in which equal durations are equal texts, and
// Series.Oldest and Series.Closed, which are no options. The first two require protocol version 13, and the last 20.
const (
	optionSeries = "series"
	extraOldest  = "series_oldest"
	extraClosed  = "series_closed"
)

// optionsOfVersion13 are the table options that older releases don't know.
var optionsOfVersion13 = []string{OptionTransactionalMode, optionMigrationFrom, optionSeries}

const day = 24 * time.Hour

// Limits and defaults of the series option.
const (
	SeriesGCGrace = 86400 // the default of gc_grace_seconds

	minWindow = time.Minute
	maxSpan   = 100 * 366 * day // of every duration
	// A table that keeps its points for less than shortKeep has windows of an hour by default, and others of a day.
	shortKeep = 2 * day
)

// noSpan is the value with which ALTER TABLE removes a key of the option.
const noSpan = "none"

var seriesUnits = map[string]time.Duration{
	"s": time.Second, "ms": time.Millisecond, "us": time.Microsecond, "ns": time.Nanosecond,
}

// spanUnits are the units of a duration, longest first.
var spanUnits = []struct {
	suffix string
	length time.Duration
}{{"d", day}, {"h", time.Hour}, {"m", time.Minute}, {"s", time.Second}}

// SeriesOption returns the value that Change.Options has for WITH series = {…}.
func SeriesOption(keys map[string]string) string {
	if len(keys) == 0 {
		return "{}"
	}
	text, _ := encodeMap(keys) // a map of strings always encodes
	return text
}

// parseSpan reads a duration such as 30d. It returns 0 for anything else.
func parseSpan(text string) time.Duration {
	for _, unit := range spanUnits {
		digits, ok := strings.CutSuffix(text, unit.suffix)
		if n, err := strconv.ParseUint(digits, 10, 63); ok && err == nil && n <= uint64(maxSpan/unit.length) {
			return time.Duration(n) * unit.length
		}
	}
	return 0
}

// formatSpan writes a duration in the longest unit that divides it.
func formatSpan(d time.Duration) string {
	for _, unit := range spanUnits {
		if d%unit.length == 0 {
			return strconv.FormatInt(int64(d/unit.length), 10) + unit.suffix
		}
	}
	return d.String()
}

// readSeries checks each key of the option by itself. settleSeries checks them together.
func readSeries(name, value string) (string, error) {
	keys, err := decodeMap(name, value)
	if err != nil {
		return "", err
	}
	if unknown := keysBut(keys, "keep", "window", "rollup", "keep_rollup", "unit"); unknown != nil {
		return "", badOption("Invalid series sub-options %s: only 'keep', 'window', 'rollup', 'keep_rollup' and 'unit' "+
			"are allowed", listed(unknown))
	}
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		text := strings.ToLower(keys[key])
		switch {
		case key == "unit" && seriesUnits[text] == 0:
			return "", badOption("Invalid value '%.100s' for series sub-option 'unit': expected 's', 'ms', 'us' or 'ns'", keys[key])
		case key == "unit", text == noSpan && key != "window":
			keys[key] = text
		case parseSpan(text) == 0:
			return "", badOption("Invalid value '%.100s' for series sub-option '%s': expected a whole number of days, hours, "+
				"minutes or seconds, such as '30d', '12h', '5m' or '10s', up to %s", keys[key], key, formatSpan(maxSpan))
		default:
			keys[key] = formatSpan(parseSpan(text))
		}
	}
	return SeriesOption(keys), nil
}

// settleSeries completes the option that a change has just set. before has its keys before an ALTER TABLE, which
// changes only those that it names; it is nil for a new table.
func (o *TableOptions) settleSeries(before map[string]string) error {
	keys := o.Map(optionSeries)
	for _, fixed := range []string{"window", "unit"} {
		if value, ok := keys[fixed]; ok && before != nil && value != before[fixed] {
			return badOption("The series sub-option '%s' can be set only in CREATE TABLE: "+
				"create a new table and fill it with INSERT INTO … SELECT", fixed)
		}
	}
	if step, ok := keys["rollup"]; ok && before["keep_rollup"] != "" && step != before["rollup"] {
		return badOption("The series sub-option 'rollup' cannot be altered while 'keep_rollup' is set, " +
			"because the expired points cannot be summarised again")
	}
	for key, value := range before {
		keys[key] = cmp.Or(keys[key], value)
	}
	maps.DeleteFunc(keys, func(_, value string) bool { return value == noSpan })
	if keys["window"] == "" {
		window := day
		if keep := parseSpan(keys["keep"]); keep > 0 && keep < shortKeep {
			window = time.Hour
		}
		keys["window"] = formatSpan(max(window, parseSpan(keys["rollup"])))
	}
	o.take(optionSeries, SeriesOption(keys))
	return o.series().check()
}

func (s *Series) check() error {
	switch {
	case s.Window < minWindow:
		return badOption("The series sub-option 'window' must be at least %s", formatSpan(minWindow))
	case s.Rollup > 0 && s.Window%s.Rollup != 0:
		return badOption("The series sub-option 'window' (%s) must be a multiple of 'rollup' (%s)",
			formatSpan(s.Window), formatSpan(s.Rollup))
	case s.KeepRollup > 0 && (s.Rollup == 0 || s.Keep == 0):
		return badOption("The series sub-option 'keep_rollup' requires 'rollup' and 'keep'")
	case s.KeepRollup > 0 && s.KeepRollup <= s.Keep:
		return badOption("The series sub-option 'keep_rollup' (%s) must be longer than 'keep' (%s)",
			formatSpan(s.KeepRollup), formatSpan(s.Keep))
	}
	return nil
}

// series reads the stored option. It returns nil for an ordinary table.
func (o *TableOptions) series() *Series {
	if o.Extra[optionSeries] == "" {
		return nil
	}
	keys := o.Map(optionSeries)
	s := &Series{
		Keep: parseSpan(keys["keep"]), Window: parseSpan(keys["window"]), Rollup: parseSpan(keys["rollup"]),
		KeepRollup: parseSpan(keys["keep_rollup"]), Unit: cmp.Or(seriesUnits[keys["unit"]], time.Millisecond),
		Oldest: math.MinInt64,
	}
	if oldest, err := strconv.ParseInt(o.Extra[extraOldest], 10, 64); err == nil {
		s.Oldest = oldest
	}
	if closed, err := strconv.ParseInt(o.Extra[extraClosed], 10, 64); err == nil {
		s.Closed = &closed
	}
	return s
}

// defaultGCGrace is gc_grace_seconds of a table with these options that doesn't name it.
func (o *TableOptions) defaultGCGrace() int32 {
	if o.Extra[optionSeries] != "" {
		return SeriesGCGrace
	}
	return DefaultGCGrace
}

// hasAnyOption reports whether any of the named options is given.
func hasAnyOption(names []string, given map[string]string) bool {
	return slices.ContainsFunc(names, func(name string) bool {
		_, ok := given[name]
		return ok
	})
}
