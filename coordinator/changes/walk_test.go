package changes

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

const (
	versionsStorage row.StorageID = 1
	copyStorage     row.StorageID = 2
	valueColumn     row.ColumnID  = 1
	historyBegins                 = 100
)

// historyWrites set a row's value to "v" and the time. One without a row deletes its partition.
var historyWrites = []struct {
	key, row string
	time     int64
}{
	{"a", "1", 10}, {"a", "3", 20}, {"a", "1", 50}, {"a", "2", 60}, {"b", "2", 70},
	{"b", "1", 120}, {"a", "1", 150}, {"a", "", 200}, {"a", "1", 250},
}

// storedHistory serves the two hidden tables of historyWrites.
type storedHistory struct {
	pageRows map[row.StorageID]int
	agedTo   int64 // writes up to here are in the copy, and the others are versions
	reads    int
	agesAt   int // before this read, aging moves all that it may to the copy
}

// rows returns the rows of a hidden table in their order.
func (h *storedHistory) rows(table row.StorageID) (rows []historyEntry) {
	for _, w := range historyWrites {
		m := row.Mutation{Token: vnodes.Token(w.key[0]), Key: []byte(w.key)}
		if w.row == "" {
			m.Header = (&row.Header{Deletion: w.time}).Append(nil)
		} else {
			m.Rows = []row.Entry{{Clustering: []byte(w.row), Fragment: blobCell(valueColumn, fmt.Append(nil, "v", w.time), w.time)}}
		}
		if (w.time <= h.agedTo) != (table == copyStorage) {
			continue
		}
		if table == versionsStorage {
			m = versionsOf(&m, onTime(idAt(w.time)), table)
		}
		e := historyEntry{place: place{m.Token, m.Key, m.Rows[0].Clustering}, fragment: m.Rows[0].Fragment}
		rows = append(slices.DeleteFunc(rows, func(old historyEntry) bool { return old.compare(&e.place) == 0 }), e)
	}
	slices.SortFunc(rows, func(a, b historyEntry) int { return a.compare(&b.place) })
	return rows
}

func (h *storedHistory) read(_ context.Context, r coordinator.ReadRequest) ([]byte, error) {
	if h.reads++; h.reads == h.agesAt {
		h.agedTo = historyBegins
	}
	rows := slices.DeleteFunc(h.rows(r.Spec.Storage), func(e historyEntry) bool {
		after := r.Spec.After
		if after == nil {
			return false
		}
		order := e.compare(&place{after.Token, after.Key, after.Clustering})
		return order < 0 || order == 0 && !after.Inclusive
	})
	var stop *row.Position
	if n := h.pageRows[r.Spec.Storage]; len(rows) > n {
		rows, stop = rows[:n], &row.Position{Token: rows[n-1].token, Key: rows[n-1].key, Clustering: rows[n-1].clustering}
	}
	var page row.PageWriter
	page.Reset(nil)
	for i, e := range rows {
		if i == 0 || !bytes.Equal(e.key, rows[i-1].key) {
			page.Partition(e.token, e.key, nil)
		}
		page.Row(e.clustering, e.fragment)
	}
	return page.Finish(stop), nil
}

// walk returns a line for each row, with the times and effects of its steps. The history keeps one second.
func (h *storedHistory) walk(t *testing.T, now time.Time, truncated int64) (lines []string, err error) {
	hlc := clock.New(clock.Options{Wall: func() time.Time { return now }})
	src := &source{History: schema.History{Until: truncated}, since: historyBegins}
	src.versions.table, src.copied.table = &schema.Table{Storage: versionsStorage}, &schema.Table{Storage: copyStorage}
	s := &Service{Options: Options{Coordinator: &coordinator.Coordinator{Options: coordinator.Options{Clock: hlc}}}}
	table := &schema.Table{Log: &schema.ChangeLog{Keep: 1}}
	w := &Walk{s: s, read: h.read, table: table, from: historyBegins, until: 1000, sources: []*source{src}}
	err = w.rows(t.Context(), &storeapi.ReadSpec{}, func(r *RowHistory) (bool, error) {
		words := []string{string(r.Key) + "/" + cmp.Or(string(r.Clustering), "static")}
		err := r.Steps(t.Context(), func(s *Step) error {
			effect := "deleted"
			if s.Truncates {
				effect = "truncated"
			} else if !s.Wide {
				cell, _ := s.Cells.Find(valueColumn)
				effect = string(cell.Value)
			}
			words = append(words, fmt.Sprint(s.Time, ":", effect))
			return nil
		})
		lines = append(lines, strings.Join(words, " "))
		return true, err
	})
	return lines, err
}

func historyWithPages(versions, copied int) *storedHistory {
	return &storedHistory{pageRows: map[row.StorageID]int{versionsStorage: versions, copyStorage: copied}, agedTo: 20}
}

func TestWalkGivesTheSameStepsWhileVersionsAge(t *testing.T) {
	want := []string{
		"a/static 200:deleted",
		"a/1 100:v50 150:v150 200:deleted 250:v250",
		"a/2 100:v60 200:deleted",
		"a/3 100:v20 200:deleted",
		"b/static",
		"b/1 120:v120",
		"b/2 100:v70",
	}
	for _, pages := range [][2]int{{100, 100}, {1, 100}, {2, 100}, {100, 1}, {1, 1}, {3, 2}} {
		for agesAt, reads := 0, 0; agesAt <= reads; agesAt++ {
			h := historyWithPages(pages[0], pages[1])
			h.agesAt = agesAt
			if got, err := h.walk(t, time.UnixMicro(1000), 0); err != nil || !slices.Equal(got, want) {
				t.Fatalf("pages of %v rows, aging before read %d: got %q, %v", pages, agesAt, got, err)
			}
			reads = max(reads, h.reads)
		}
	}
}

func TestWalkEndsEachRowWithTheTruncation(t *testing.T) {
	got, err := historyWithPages(100, 100).walk(t, time.UnixMicro(1000), 220)
	// The write at 250 raced with TRUNCATE, and counts as the last before it.
	if want := "a/1 100:v50 150:v150 200:deleted 220:v250 220:truncated"; err != nil || !slices.Contains(got, want) {
		t.Errorf("got %q, %v, want a line %q", got, err, want)
	}
}

func TestWalkFailsOnceItsStartHasLeftTheHistory(t *testing.T) {
	if got, err := historyWithPages(100, 100).walk(t, time.Unix(3600, 0), 0); !errors.Is(err, schema.ErrInvalid) {
		t.Errorf("got %q, %v", got, err)
	}
}
