package storetest

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/indexing"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// LengthIndex and ValueIndex are indexes of the test table: one whose terms stand for several values, one whose terms are long.
var (
	ValueIndex = storeapi.Index{ID: 20, Table: TestTable, Column: 1, Term: func(dst, value []byte) []byte {
		return append(append(dst, value...), bytes.Repeat([]byte{0}, 2*storeapi.MaxTermBytes)...)
	}}
	LengthIndex = storeapi.Index{ID: 21, Table: TestTable, Column: 2, Term: func(dst, value []byte) []byte { return append(dst, byte(len(value))) }}
)

// SetIndexes gives the test table some indexes, and builds them.
func SetIndexes(e *storage.Engine, indexes ...storeapi.Index) error {
	highest := max(LengthIndex.ID, e.Tables.Load().Highest)
	for _, x := range indexes {
		highest = max(highest, x.ID)
	}
	err := e.SetTables(map[row.StorageID]core.TableKind{TestTable: core.OnDisk, MemoryTable: core.InMemory}, highest, indexes...)
	for _, x := range e.Tables.Load().Indexes {
		if err := (&indexing.Build{Owner: &e.Indexes, X: x}).Run(context.Background()); err != nil {
			panic(err)
		}
	}
	return err
}

// Found is a row as an index gives it.
type Found struct{ Key, Clustering, header, Row string }

// FindAll reads the pages of a spec to the end.
func FindAll(read func(*storeapi.ReadSpec) ([]byte, error), spec storeapi.ReadSpec) (rows []Found, err error) {
	for range 10_000 {
		page, err := read(&spec)
		if err != nil {
			return nil, err
		}
		var r row.PageReader
		for r.Reset(page); ; {
			event, err := r.Next()
			if err != nil {
				return nil, err
			}
			if event == row.PageEnd {
				break
			}
			if event == row.PageRow {
				rows = append(rows, Found{string(r.Key), string(r.Clustering), string(r.HeaderBytes), string(r.Row)})
			}
		}
		if spec.After = r.Stop(); spec.After == nil {
			return rows, nil
		}
	}
	return nil, errors.New("the pages don't end")
}

// PairIndex finds a row that exists by the values of both its columns.
var PairIndex = storeapi.Index{ID: 22, Table: TestTable, ReadsRows: true,
	Term: func(dst, value []byte) []byte { return append(dst, value...) },
	Values: func(_, _ []byte, v row.View, now int64) [][]byte {
		if len(v) == 0 || !v.LiveAt(now) {
			return nil
		}
		first, _ := v.Find(1)
		second, _ := v.Find(2)
		return [][]byte{slices.Concat(first.Value, []byte("/"), second.Value)}
	}}

var PlainIndex = storeapi.Index{ID: 20, Table: TestTable, Column: 1, Term: func(dst, value []byte) []byte { return append(dst, value...) }}
