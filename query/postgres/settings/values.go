package settings

import (
	"errors"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/postgres/datetime"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
)

// This file has the functions for Definition.parse. Their errors complete "invalid value for parameter …: ".

func unsupported(format string, args ...any) error {
	return sqlstate.Errorf(sqlstate.FeatureNotSupported, format, args...)
}

// declined is the error for a value that would only change how results look. Such a value is answered with a warning,
// because drivers set it without being asked and cannot go on after an error.
type declined string

func (d declined) Error() string { return string(d) }

func anyText(_ *Session, value string) (string, error) { return value, nil }

func oneOf(values ...string) func(*Session, string) (string, error) {
	return func(_ *Session, value string) (string, error) {
		if value = strings.ToLower(value); !slices.Contains(values, value) {
			return "", errors.New("use one of " + strings.Join(values, ", "))
		}
		return value, nil
	}
}

// only is for a setting of which PostgreSQL has more values than nodedb.
func only(supported string) func(*Session, string) (string, error) {
	return func(_ *Session, value string) (string, error) {
		if !strings.EqualFold(value, supported) {
			return "", unsupported("only %q is supported", supported)
		}
		return supported, nil
	}
}

func onlyOff(s *Session, value string) (string, error) {
	value, err := boolean(s, value)
	if err != nil {
		return "", err
	}
	return only("off")(s, value)
}

func boolean(_ *Session, value string) (string, error) {
	value = strings.ToLower(value)
	abbreviates := func(word string) bool { return value != "" && strings.HasPrefix(word, value) }
	switch {
	case value == "on", value == "1", abbreviates("true"), abbreviates("yes"):
		return "on", nil
	case value == "off", value == "0", abbreviates("false"), abbreviates("no"):
		return "off", nil
	}
	return "", errors.New("use on or off")
}

func alwaysOn(s *Session, value string) (string, error) {
	value, err := boolean(s, value)
	if value == "off" {
		return "", unsupported("it is always on")
	}
	return value, err
}

func replicationRole(s *Session, value string) (string, error) {
	if strings.EqualFold(value, "replica") {
		return "", unsupported("foreign keys cannot be switched off; defer them, or use TRUNCATE … CASCADE")
	}
	return oneOf("origin", "local")(s, value)
}

func count(_ *Session, value string) (string, error) {
	n, err := strconv.ParseUint(value, 10, 31)
	if err != nil {
		return "", errors.New("use an integer of 0 or more")
	}
	return strconv.FormatUint(n, 10), nil
}

func floatDigits(_ *Session, value string) (string, error) {
	switch n, err := strconv.Atoi(value); {
	case err != nil || n < -15 || n > 3:
		return "", errors.New("use 1, 2 or 3")
	case n < 1:
		return "", declined("rounded output is not supported")
	default:
		return strconv.Itoa(n), nil
	}
}

func encoding(_ *Session, value string) (string, error) {
	switch strings.ToUpper(strings.NewReplacer("-", "", "_", "", "'", "").Replace(value)) {
	case "UTF8", "UNICODE":
		return "UTF8", nil
	case "SQLASCII": // it means that nothing is converted
		return "SQL_ASCII", nil
	}
	return "", unsupported("only UTF8 is supported; with psql, set PGCLIENTENCODING=UTF8")
}

// dateStyle refuses another order of day and month, because the client's dates would be misread.
func dateStyle(_ *Session, value string) (style string, err error) {
	const reason = "dates are always written as ISO, and 01/02/2024 is always January 2; use to_char and to_date for other formats"
	for part := range strings.SplitSeq(strings.ToLower(value), ",") {
		switch strings.TrimSpace(part) {
		case "iso", "mdy", "us", "noneuro", "noneuropean", "default":
		case "sql", "postgres":
			err = declined(reason)
		default:
			return "", unsupported(reason)
		}
	}
	return "ISO, MDY", err
}

func intervalStyle(s *Session, value string) (string, error) {
	value, err := oneOf("postgres", ISOIntervals, "postgres_verbose", "sql_standard")(s, value)
	if err == nil && value != "postgres" && value != ISOIntervals {
		return "", declined("only postgres and iso_8601 are supported")
	}
	return value, err
}

func consistencyLevel(_ *Session, value string) (string, error) {
	level, err := consistency.ParseLevel(value)
	return level.String(), err
}

func zoneName(_ *Session, value string) (string, error) {
	zone, err := datetime.LoadZone(value)
	if err != nil {
		return "", err
	}
	return zone.String(), nil
}

// ownRole accepts the session's role, and none if that is not empty.
func ownRole(none string) func(*Session, string) (string, error) {
	return func(s *Session, value string) (string, error) {
		if value != s.User && (value != none || none == "") {
			return "", unsupported("a session cannot change its role; connect as that role")
		}
		return value, nil
	}
}

const (
	readCommitted = "read committed"
)

// RepeatableRead is the value of Isolation that gives a transaction one snapshot.
const RepeatableRead = "repeatable read"

// Serializable is the strictest value of Isolation.
const Serializable = "serializable"

func isolation(s *Session, value string) (string, error) {
	return oneOf(readCommitted, "read uncommitted", RepeatableRead, Serializable)(s, value)
}

type timeUnit struct {
	name string
	size time.Duration
}

var timeUnits = []timeUnit{
	{"d", 24 * time.Hour}, {"h", time.Hour}, {"min", time.Minute}, {"s", time.Second}, {"ms", time.Millisecond},
	{"us", time.Microsecond}, {"", time.Millisecond},
}

// parseDuration reads a number with an optional unit, and rounds it to milliseconds.
func parseDuration(value string) (time.Duration, error) {
	value = strings.TrimSpace(value)
	number := strings.TrimRight(value, "abcdefghijklmnopqrstuvwxyz")
	unit := slices.IndexFunc(timeUnits, func(u timeUnit) bool { return u.name == value[len(number):] })
	n, err := strconv.ParseFloat(strings.TrimSpace(number), 64)
	if err != nil || unit < 0 {
		return 0, errors.New("use milliseconds, or a number with one of the units us, ms, s, min, h and d")
	}
	millis := math.RoundToEven(n * float64(timeUnits[unit].size) / float64(time.Millisecond))
	if !(millis >= 0 && millis <= math.MaxInt32) {
		return 0, errors.New("the valid range is 0 to 2147483647 ms")
	}
	return time.Duration(millis) * time.Millisecond, nil
}

func duration(_ *Session, value string) (string, error) {
	d, err := parseDuration(value)
	return formatDuration(d), err
}

func formatDuration(d time.Duration) string {
	if d == 0 {
		return "0"
	}
	unit := timeUnits[slices.IndexFunc(timeUnits, func(u timeUnit) bool { return d%u.size == 0 })]
	return strconv.FormatInt(int64(d/unit.size), 10) + unit.name
}

func searchPath(s *Session, value string) (string, error) {
	_, err := parsePath(value, s.User)
	return value, err
}

// parsePath reads a list of names, which are in lower case unless they are quoted.
func parsePath(value, user string) (path []string, err error) {
	errList := errors.New("use a list of names with commas between them")
	for rest := strings.TrimSpace(value); rest != ""; {
		var name string
		if rest[0] == '"' {
			for strings.HasPrefix(rest, `"`) { // a doubled quote continues the name
				part, after, closed := strings.Cut(rest[1:], `"`)
				if !closed {
					return nil, errList
				}
				name, rest = name+`"`+part, after
			}
			name = name[1:]
		} else {
			end := strings.IndexAny(rest+",", ", \t\n")
			if name, rest = strings.ToLower(rest[:end]), rest[end:]; name == "" {
				return nil, errList
			}
		}
		after, more := strings.CutPrefix(strings.TrimSpace(rest), ",")
		if rest = strings.TrimSpace(after); more == (rest == "") {
			return nil, errList
		}
		if name == "$user" {
			name = user
		}
		if name != "" {
			path = append(path, name)
		}
	}
	return path, nil
}

// PathOf returns the value of search_path that lists some keyspaces.
func PathOf(keyspaces ...string) string {
	quoted := make([]string, len(keyspaces))
	for i, name := range keyspaces {
		quoted[i] = name
		if name == "" || name[0] <= '9' || strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789_") != "" {
			quoted[i] = `"` + strings.ReplaceAll(name, `"`, `""`) + `"`
		}
	}
	return strings.Join(quoted, ", ")
}
