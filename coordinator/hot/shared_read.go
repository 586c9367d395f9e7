package hot

import (
	"bytes"
	"context"
	"slices"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/pressure"
	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// readKey names the reads that can share a trip: identical reads, or reads of single rows of one partition.
type readKey struct {
	table *schema.Table
	level consistency.Level
	live  bool   // ReadRequest.LiveOnly
	rows  bool   // each read names one row
	spec  string // encoded; with rows, only the partition and the time
}

// rowsSpec is a read of whole rows of the same partition, at the same time.
func rowsSpec(s *storeapi.ReadSpec, rows []storeapi.Slice) storeapi.ReadSpec {
	return storeapi.ReadSpec{Storage: s.Storage, Token: s.Token, Key: s.Key, Now: s.Now, Slices: rows}
}

// ShareRead puts a read into its queue.
func (c *Coordinator) ShareRead(w coordinator.WaitingRead) {
	key := readKey{table: w.Request.Table, level: w.Request.Level, rows: w.Request.Spec.OneRow()}
	key.live = w.Request.LiveOnly
	m := message.ReadMessage{Spec: w.Request.Spec}
	if key.rows {
		m.Spec = rowsSpec(&w.Request.Spec, nil)
	}
	m.Spec.Elements = w.Request.Elements
	m.Encode(func(body []byte) { key.spec = string(body) })
	c.reads.Join(key, w)
}

func (c *Coordinator) readAlone(w coordinator.WaitingRead) {
	c.core.SendRead(w.Context, w.Request, w.Until, w.Done)
}

// readTogether makes one trip for a group of reads.
func (c *Coordinator) readTogether(group []coordinator.WaitingRead, ended func()) {
	first := group[0]
	if len(group) == 1 {
		c.core.SendRead(first.Context, first.Request, first.Until, func(page []byte, err error) {
			first.Done(page, err)
			ended()
		})
		return
	}
	r := &coordinator.ReadRequest{Level: first.Request.Level, Table: first.Request.Table, Spec: first.Request.Spec, Others: int64(len(group) - 1)}
	r.Spec.Local.Columns = nil // the reads may select different columns, and all of them accept whole rows
	rows := distinctRows(group)
	r.LiveOnly, r.Elements = first.Request.LiveOnly, first.Request.Elements
	if len(rows) > 1 {
		r.Spec = rowsSpec(&r.Spec, coordinator.RowSlices(rows))
	}
	// The trip must outlive a client that goes away, so it has no client's context.
	c.core.SendRead(context.Background(), r, first.Until, func(page []byte, err error) {
		defer ended()
		// Only the replicas' readers bound how many large rows are in memory at once.
		if len(page) > limits.LargePage {
			for _, w := range group {
				c.readAlone(w)
			}
			return
		}
		c.stats.SharedReads.Add(r.Others)
		c.heat.Note(r.Spec.Storage, r.Spec.Key, pressure.Requests{Shared: r.Others})
		c.recent.NoteReads(r.Spec.Storage, r.Spec.Key, int64(len(group)))
		if err == nil && len(rows) > 1 {
			c.answerRows(group, page)
			return
		}
		for _, w := range group {
			w.Done(bytes.Clone(page), err)
		}
	})
}

// distinctRows returns the clustering keys that a group of single-row reads names, in order, and nil for other reads.
func distinctRows(group []coordinator.WaitingRead) [][]byte {
	if !group[0].Request.Spec.OneRow() {
		return nil
	}
	rows := make([][]byte, len(group))
	for i, w := range group {
		rows[i] = w.Request.Spec.Slices[0].Start
	}
	slices.SortFunc(rows, bytes.Compare)
	return slices.CompactFunc(rows, bytes.Equal)
}

// answerRows gives each read its row of a page. A read whose row lies beyond the end of the page makes its own trip.
func (c *Coordinator) answerRows(group []coordinator.WaitingRead, page []byte) {
	header, rows, stop, err := splitPartition(page)
	for _, w := range group {
		spec := &w.Request.Spec
		clustering := spec.Slices[0].Start
		found := rows[string(clustering)]
		beyond := found == nil && stop != nil && bytes.Compare(clustering, stop.Clustering) >= 0
		switch {
		case err != nil:
			w.Done(nil, err)
		case beyond:
			c.readAlone(w)
		default:
			w.Done(rowPage(spec, header, found), nil)
		}
	}
}

// rowPage is the answer to a read of a single row, given its partition's header and the row, which may be nil.
func rowPage(spec *storeapi.ReadSpec, header []byte, found row.View) []byte {
	var page row.PageWriter
	page.Reset(nil)
	page.Partition(spec.Token, spec.Key, header)
	page.Row(spec.Slices[0].Start, found)
	return page.Finish(nil)
}

// splitPartition takes a page of one partition apart. Its rows are keyed by their clustering keys.
func splitPartition(page []byte) (header []byte, rows map[string]row.View, stop *row.Position, err error) {
	rows = map[string]row.View{}
	var r row.PageReader
	for r.Reset(page); ; {
		switch event, err := r.Next(); {
		case err != nil || event == row.PageEnd:
			return header, rows, r.Stop(), err
		case event == row.PagePartition:
			header = r.HeaderBytes
		case event == row.PageRow:
			rows[string(r.Clustering)] = r.Row
		}
	}
}
