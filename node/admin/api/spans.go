package api

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/dustin/go-humanize/english"
	"github.com/jedib0t/go-pretty/v6/table"
)

// How many spans of one table a terminal shows, and how many characters of each key.
const (
	shownSpans = 32
	shownKey   = 60
)

// OrderedTable lists the spans of an ordered table, in key order.
type OrderedTable struct {
	Table  string `json:"table" doc:"KEYSPACE.TABLE"`
	Shards int    `json:"shards"`
	Spans  []Span `json:"spans" nullable:"false"`

	FullName string `json:"full_name" doc:"the name for people"`
}

// Span is a range of an ordered table's keys. After, Through and From are empty for a role that may not read the keys.
type Span struct {
	After    string   `json:"after" doc:"where it begins: TOKEN, or TOKEN:KEY with the key in hexadecimal"`
	Through  string   `json:"through" doc:"where it ends"`
	From     string   `json:"from" doc:"the beginning of its smallest possible key, for people; empty for the first span"`
	Replicas []string `json:"replicas" nullable:"false" doc:"addresses"`
	MovingTo []string `json:"moving_to,omitempty" doc:"the addresses of its next replicas, while it moves"`
}

// SplitRequest says where an ordered table is to be split.
type SplitRequest struct {
	At []string `json:"at,omitempty" doc:"where the spans end: TOKEN, or TOKEN:KEY"`
}

func (p *RingPlan) spansMove() bool {
	return slices.ContainsFunc(p.Ordered, func(t OrderedTable) bool {
		return slices.ContainsFunc(t.Spans, func(s Span) bool { return s.MovingTo != nil })
	})
}

// fromText returns From for a terminal. Of a long key it keeps both ends, because neighbours differ in the last bytes.
func (s *Span) fromText() string {
	switch runes := []rune(s.From); {
	case s.After == "":
		return "not shown to this role"
	case s.From == "":
		return "the first"
	case len(runes) > shownKey:
		return string(runes[:shownKey/2]) + "…" + string(runes[len(runes)-shownKey/2:])
	}
	return s.From
}

func printSpans(w io.Writer, ordered *OrderedTable) {
	_, _ = fmt.Fprintf(w, "Ordered table %s: %s\n", cmp.Or(ordered.FullName, ordered.Table), english.Plural(len(ordered.Spans), "span", ""))
	t := table.NewWriter()
	t.SetOutputMirror(w)
	t.SetStyle(table.StyleLight)
	t.AppendHeader(table.Row{"from key", "replicas", "moving to"})
	for _, s := range ordered.Spans[:min(len(ordered.Spans), shownSpans)] {
		t.AppendRow(table.Row{s.fromText(), strings.Join(s.Replicas, ", "), strings.Join(s.MovingTo, ", ")})
	}
	t.Render()
	if more := len(ordered.Spans) - shownSpans; more > 0 {
		_, _ = fmt.Fprintf(w, "and %s more; --json lists them all\n", english.Plural(more, "span", ""))
	}
}
