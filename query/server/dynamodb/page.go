package dynamodb

import (
	"bytes"
	"context"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/formats/attribute"
	"github.com/nodedb/nodedb/query/server/dynamodb/expression"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

const (
	// pageBytes is the size of items at which a page ends, as in DynamoDB.
	pageBytes = 1 << 20
	// pageTime is how long a page may read deleted rows, or a slow disk, before it ends short, or empty.
	pageTime = 2 * time.Second
)

// pager reads one page of a source's items.
type pager struct {
	*source
	spec  storeapi.ReadSpec // a partition or a range of tokens; After is where the page begins
	level consistency.Level
	limit int
	// counted are the attributes that count towards the page's size; nil: all.
	counted *expression.Paths
	// reached is the latest place that a key may name, with no visited item behind it; nil: the page has none yet.
	reached *row.Position

	// The outcome:
	count, bytes int
	lastKey      attribute.Value // missing if nothing follows the page; spec.After is its position
}

// read passes the page's items to visit, with their positions in the table.
func (p *pager) read(ctx context.Context, s *Service, visit func(at *row.Position, item attribute.Value)) error {
	p.spec.Storage, p.spec.Now = p.stored.Storage, s.exec.Cluster().Seconds()
	p.count, p.bytes, p.lastKey, p.reached = 0, 0, "", nil
	for begun := time.Now(); ; {
		p.spec.RowLimit = max(1, p.limit-p.count)
		page, err := s.readPage(ctx, &coordinator.ReadRequest{Level: p.level, Table: p.stored, Spec: p.spec, LiveOnly: true})
		if err != nil {
			return err
		}
		stop, err := p.take(ctx, page, visit)
		if stop == nil || err != nil {
			return err
		}
		if err := p.advance(stop); err != nil {
			return err
		}
		if time.Since(begun) > pageTime && p.reached != nil && p.endAt(p.reached) {
			return nil
		}
	}
}

// advance moves the page to the stop of a read. Replicas that run out of time stop behind a partition, which a key with
// a sort key cannot name. The partition's last item then stands for the stop, or any sort key if it has no item.
func (p *pager) advance(stop *row.Position) error {
	from := p.spec.After
	p.spec.After = stop
	inPartition := func(at *row.Position) bool { return at != nil && bytes.Equal(at.Key, stop.Key) }
	switch {
	case len(stop.Key) == 0: // No key names the end of a token range.
	case !stop.Done || len(p.columns) == 1:
		p.reached = stop
	case !inPartition(p.reached) && !inPartition(from):
		values := [][]byte{stop.Key}
		for _, a := range p.columns[1:] {
			value := []byte("0")
			if a.Type == "N" {
				value = make([]byte, 5) // the decimal 0: a scale of four bytes, and one byte of digits
			}
			values = append(values, value)
		}
		at, err := p.place(values)
		p.reached = &at
		return err
	}
	return nil
}

// stepBytes of an item take about a microsecond to decode, filter and encode.
const stepBytes = 128

// take visits the items of one read. It returns where to go on, or nil if the page has ended.
func (p *pager) take(
	ctx context.Context, page []byte, visit func(*row.Position, attribute.Value),
) (*row.Position, error) {
	var steps sched.Steps
	defer steps.End()
	var r row.PageReader
	for r.Reset(page); ; {
		switch event, err := r.Next(); {
		case err != nil:
			return nil, err
		case event == row.PageEnd:
			return r.Stop(), nil
		case event != row.PageRow:
			continue
		}
		at := &row.Position{Token: r.Token, Key: r.Key, Clustering: r.Clustering, Done: len(p.columns) == 1}
		inTable, err := p.inTable(at, r.Row)
		if err != nil {
			return nil, err
		}
		item, err := p.t.itemOf(inTable, r.Row, p.spec.Now)
		if err != nil {
			return nil, err
		}
		if item == "" {
			continue
		}
		visit(inTable, item)
		p.reached = at
		_ = steps.Add(ctx, 1+len(item)/stepBytes) // the next read reports that ctx has ended
		p.count, p.bytes = p.count+1, p.bytes+attribute.ItemSize(p.counted.Project(item))
		if (p.count >= p.limit || p.bytes >= pageBytes) && p.endAt(at) {
			return nil, nil
		}
	}
}

// endAt ends the page behind a position, if a client can resume there. It cannot unless the position is behind a row
// whose key has the bytes that the API would give it: CQL can write the partition key 1.0, which has another token than 1.
func (p *pager) endAt(at *row.Position) bool {
	behindRow := at.Clustering != nil && !at.Inclusive && !at.Done
	if len(p.columns) == 1 {
		behindRow = p.spec.Key == nil && (behindRow || at.Done) // the query of such a partition has one item
	}
	if !behindRow || len(at.Key) == 0 {
		return false
	}
	key, err := p.keyAt(at)
	if err != nil {
		return false
	}
	if again, err := p.positionOf(key); err != nil || !sameRow(&again, at) {
		return false
	}
	p.lastKey, p.spec.After = key, at
	return true
}
