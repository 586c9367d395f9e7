package schema

import (
	"encoding/json"
	"math"
	"strconv"
)

// OptionSequence makes a table what CREATE SEQUENCE has made. Its one row has the next number.
const OptionSequence = "sequence"

// SequencesTable is the table in which a keyspace keeps the next numbers of its serial and identity columns.
const SequencesTable = "nodedb_sequences"

// HoldsSequences reports whether a table's rows are the positions of sequences.
func (t *Table) HoldsSequences() bool { return t.Name == SequencesTable || t.Options.IsSequence() }

// Sequence is the value of OptionSequence.
type Sequence struct {
	Type      string `json:"type"` // smallint, integer or bigint
	Start     int64  `json:"start,string"`
	Increment int64  `json:"increment,string"`
	Min       int64  `json:"min,string"`
	Max       int64  `json:"max,string"`
	Cycle     bool   `json:"cycle,string"`
	// Table and Column name the column of OWNED BY, which is in the same keyspace. They are empty if there is none.
	Table  string `json:"table"`
	Column string `json:"column"`
}

// SequenceLimits are the largest numbers of the types of sequences.
var SequenceLimits = map[string]int64{"smallint": math.MaxInt16, "integer": math.MaxInt32, "bigint": math.MaxInt64}

// Sequence returns the sequence that the table stands for, or nil.
func (o *TableOptions) Sequence() *Sequence {
	s := new(Sequence)
	if text := o.Extra[OptionSequence]; text == "" || json.Unmarshal([]byte(text), s) != nil {
		return nil
	}
	return s
}

// IsSequence reports whether CREATE SEQUENCE has made the table.
func (o *TableOptions) IsSequence() bool { return o.Extra[OptionSequence] != "" }

// Map returns the sequence as the option's map.
func (s *Sequence) Map() map[string]string {
	number := func(n int64) string { return strconv.FormatInt(n, 10) }
	return map[string]string{
		"type": s.Type, "start": number(s.Start), "increment": number(s.Increment), "min": number(s.Min), "max": number(s.Max),
		"cycle": strconv.FormatBool(s.Cycle), "table": s.Table, "column": s.Column,
	}
}

// First returns the number that the sequence cycles to.
func (s *Sequence) First() int64 {
	if s.Increment > 0 {
		return s.Min
	}
	return s.Max
}

// Left counts the sequence's numbers from one on. It leaves out a last one whose successor is no bigint.
func (s *Sequence) Left(from int64) uint64 {
	if s.Increment > 0 {
		if last := min(s.Max, math.MaxInt64-s.Increment); from <= last {
			return uint64(last-from)/uint64(s.Increment) + 1
		}
	} else if last := max(s.Min, math.MinInt64-s.Increment); from >= last {
		return uint64(from-last)/uint64(-s.Increment) + 1
	}
	return 0
}

// Check fails if the sequence's numbers contradict each other.
func (s *Sequence) Check() error {
	switch limit := SequenceLimits[s.Type]; {
	case limit == 0:
		return badOption("the type of a sequence must be smallint, integer or bigint")
	case s.Increment == 0:
		return badOption("INCREMENT must not be zero")
	case s.Max > limit || s.Min < -limit-1:
		return badOption("MINVALUE or MAXVALUE is out of range for type %s", s.Type)
	case s.Min >= s.Max:
		return badOption("MINVALUE (%d) must be less than MAXVALUE (%d)", s.Min, s.Max)
	case s.Start < s.Min || s.Start > s.Max:
		return badOption("START (%d) must be between MINVALUE (%d) and MAXVALUE (%d)", s.Start, s.Min, s.Max)
	}
	return nil
}

func readSequence(name, value string) (string, error) {
	var s Sequence
	if value == "" { // RESET
		return "", nil
	}
	if err := json.Unmarshal([]byte(value), &s); err != nil {
		return "", badOption("Invalid value for %s: CREATE SEQUENCE sets this option", name)
	}
	text, _ := json.Marshal(s.Map()) // a map of texts has no error
	return string(text), s.Check()
}
