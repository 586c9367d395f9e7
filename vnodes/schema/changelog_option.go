package schema

import (
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"time"
)

// The table options of the change log. The value of cdc is a boolean, as in Cassandra, or a map, as in ScyllaDB. A table
// that has a log shows the map, unless the log is only for point-in-time recovery.
const (
	OptionCDC     = "cdc"
	OptionHistory = "history"
)

const (
	defaultStreams = 16
	maxStreams     = 256
	defaultLogTTL  = 86400
	minLogTTL      = 60
	historyOff     = "off"
)

// cdcOption is a value of the option cdc. Numbers that it leaves out are 0.
type cdcOption struct {
	enabled bool
	streams int
	ttl     int64
	// wholeRows is "true", "false", or "" if it is left out.
	wholeRows string
}

// keyWholeRows is the sub-option of cdc for events with whole rows.
const keyWholeRows = "whole_rows"

func isMapText(value string) bool { return strings.HasPrefix(value, "{") }

// parseCDC reads what readCDC has returned.
func parseCDC(value string) cdcOption {
	var m map[string]string
	if json.Unmarshal([]byte(value), &m) != nil {
		return cdcOption{enabled: value == "true"}
	}
	streams, _ := strconv.Atoi(m["streams"]) // they were checked, or are absent
	ttl, _ := strconv.ParseInt(m["ttl"], 10, 64)
	return cdcOption{true, streams, ttl, m[keyWholeRows]}
}

// option returns the value of cdc that describes the log.
func (l *ChangeLog) option() string {
	m := map[string]string{"enabled": "true", "streams": strconv.Itoa(l.Streams), "ttl": strconv.FormatInt(l.TTL, 10)}
	if l.WholeRows() {
		m[keyWholeRows] = "true"
	}
	text, _ := encodeMap(m) // a map of strings always encodes
	return text
}

func readCDC(name, value string) (string, error) {
	if !isMapText(value) || value == "{}" {
		return readBool(name, value)
	}
	m, err := decodeMap(name, value)
	if err != nil {
		return "", err
	}
	if unknown := keysBut(m, "enabled", "ttl", "streams", keyWholeRows, "delta", "preimage", "postimage"); unknown != nil {
		return "", badOption("Invalid cdc sub-options %s: only 'enabled', 'ttl', 'streams' and 'whole_rows' are allowed", listed(unknown))
	}
	if _, given := m["enabled"]; !given {
		return "", badOption("Missing sub-option 'enabled' for the 'cdc' option")
	}
	if enabled, err := ParseBool("enabled", m["enabled"]); err != nil || !enabled {
		return "false", err
	}
	out := map[string]string{"enabled": "true"}
	for _, key := range keysBut(m, "enabled") {
		switch value := strings.ToLower(m[key]); {
		case key == "ttl":
			out[key], err = readInt(minLogTTL, MaxTTL)("the ttl of cdc", value)
		case key == "streams":
			out[key], err = readInt(1, maxStreams)("the streams of cdc", value)
		case key == keyWholeRows:
			out[key], err = readBool(key, value)
		case key == "delta" && value != "full", key != "delta" && value != "false":
			err = badOption("The cdc sub-option '%s': '%s' is not supported: the CDC table has the written cells of each change. "+
				"For change events with whole rows, set 'whole_rows': true", key, m[key])
		}
		if err != nil {
			return "", err
		}
	}
	return encodeMap(out)
}

func readHistory(name, value string) (string, error) {
	if strings.EqualFold(value, historyOff) {
		return historyOff, nil
	}
	keep := parseSpan(value)
	if keep < time.Minute || keep > MaxTTL*time.Second || keep%time.Second != 0 {
		return "", badOption("Invalid value '%s' for %s: expected 'off', or a duration from one minute to 20 years such as '7d'", value, name)
	}
	return formatSpan(keep), nil
}

// LogOptions reports whether a change sets an option of the change log, and whether it does so in a form that
// Cassandra lacks.
func (c *Change) LogOptions() (sets, newForm bool) {
	cdc, setsCDC := c.Options[OptionCDC]
	_, setsHistory := c.Options[OptionHistory]
	return setsCDC || setsHistory, setsHistory || isMapText(cdc)
}

// checkLogOfView refuses the options of the change log on a materialized view.
func (c *Change) checkLogOfView() error {
	if _, newForm := c.LogOptions(); newForm && (c.Op == CreateView || c.Op == AlterView) {
		return badOption("A change log is not supported on materialized views: set the option on the base table")
	}
	return nil
}

// WholeRows reports whether the log's events have whole rows.
func (l *ChangeLog) WholeRows() bool { return len(l.KeyNames) > 0 }

// followWholeRows sets KeyNames, and returns the seconds of history that the table is to have. Whole rows are read from
// the history, so it has to reach as far back as the log.
func (e *edit) followWholeRows(t *Table, l *ChangeLog, want string, keep int64) (int64, error) {
	switch {
	case want == "false":
		l.KeyNames = nil
	case want == "true" && !l.WholeRows():
		for _, c := range slices.Concat(t.PartitionKey, t.Clustering) {
			l.KeyNames = append(l.KeyNames, c.Name)
		}
	}
	if !l.WholeRows() || keep >= l.TTL {
		return keep, nil
	}
	if t.Has(TraitOrdered) {
		return 0, about("WITH cdc", badOption("whole_rows requires a history, which ordered tables cannot have"))
	}
	least := formatSpan(time.Duration(l.TTL) * time.Second)
	follows := t.Log != nil && t.Log.WholeRows() && keep == t.Log.TTL // the history grows with the ttl
	if _, setsHistory := e.ch.Options[OptionHistory]; keep > 0 && !follows || setsHistory {
		return 0, about("WITH cdc", badOption("whole_rows requires a history that is as long as the ttl of cdc: "+
			"set history = '%s' or more, or a shorter ttl, or 'whole_rows': false", least))
	}
	t.Options.take(OptionHistory, least)
	return l.TTL, nil
}

// KeepsDropped reports whether the cells of dropped columns must outlast a purge up to a timestamp. A history's copy
// keeps them for a while, so that a consumer of whole rows learns which rows have gone with a column.
func (t *Table) KeepsDropped(horizon int64) bool {
	return t.servesWholeRows && slices.ContainsFunc(t.Dropped, func(d DroppedColumn) bool { return d.Timestamp > horizon })
}
