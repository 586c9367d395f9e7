package txn

import (
	"bytes"
	"cmp"
	"errors"
	"slices"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// This file collects the partitions and reads of a transaction, and fetches their pages.

// enlist makes the participants that the request names.
func (t *transactor) enlist() error {
	t.parts = make([]*participant, 0, min(len(t.r.Reads)+len(t.r.Writes), fewParticipants))
	for i := range t.r.Reads {
		if _, err := t.addRead(&t.r.Reads[i], len(t.r.Reads)); err != nil {
			return err
		}
	}
	for _, at := range t.r.Writes {
		if _, err := t.participant(at); err != nil {
			return err
		}
	}
	t.allow(0)
	return nil
}

// fewParticipants is how many are searched without a map.
var fewParticipants = sizes.Vary("txn.fewParticipants", 8, 1)

// find returns a partition's participant, or nil.
func (t *transactor) find(id row.StorageID, key []byte) *participant {
	if t.byName != nil {
		return t.byName[message.PartitionName(id, key)]
	}
	for _, p := range t.parts {
		if p.r.Spec.Storage == id && bytes.Equal(p.r.Spec.Key, key) {
			return p
		}
	}
	return nil
}

func (t *transactor) participant(at Partition) (*participant, error) {
	if p := t.find(at.Table.Storage, at.Key); p != nil {
		return p, nil
	}
	if most := t.r.maxParticipants(); len(t.parts) == most {
		return nil, &TooLarge{What: "partitions", Limit: most}
	}
	if err := checkTransactional(at.Table); err != nil {
		return nil, err
	}
	at.Key = slices.Clone(at.Key) // Evaluate may reuse its memory
	p := t.c.newParticipant(&proposer{ctx: t.ctx, span: t.span, since: t.begun}, at, t.r.Trace)
	if t.parts = append(t.parts, p); len(t.parts) > fewParticipants {
		if t.byName == nil {
			t.byName = map[string]*participant{}
		}
		for _, added := range t.parts[len(t.byName):] {
			t.byName[added.name] = added
		}
	}
	return p, nil
}

// addRead adds one of count reads. They share the limit on bytes until one of them needs more.
func (t *transactor) addRead(read *Read, count int) (*sliceRead, error) {
	s := &read.Spec
	if s.Key == nil || s.Match != nil || s.Nearest != nil {
		return nil, errors.New("a transaction reads only by partition key")
	}
	if len(t.reads) == MaxReads {
		return nil, &TooLarge{What: "reads", Limit: MaxReads}
	}
	p, err := t.participant(Partition{read.Table, s.Token, s.Key})
	if err != nil {
		return nil, err
	}
	r := &p.first
	if len(p.reads) > 0 {
		r = new(sliceRead)
	}
	r.of, r.rows = p, lowestLimit(s.RowLimit, s.PartitionRows)
	r.spec = storeapi.ReadSpec{Storage: p.r.Spec.Storage, Token: s.Token, Key: p.r.Spec.Key, Slices: s.Slices, NoRows: s.NoRows,
		Reverse: s.Reverse, After: s.After, Now: s.Now, RowLimit: r.rows, ByteLimit: message.MaxTransactionBytes / max(count, 16)}
	p.reads, t.reads = append(p.reads, r), append(t.reads, r)
	t.slices += len(s.Slices)
	return r, nil
}

// lowestLimit is the lower of two limits, of which 0 means none.
func lowestLimit(a, b int) int { return cmp.Or(min(a, b), max(a, b)) }

// specName is equal for reads that ask for the same rows.
func specName(id row.StorageID, s *storeapi.ReadSpec, rows int) (name string) {
	m := message.ReadMessage{Spec: storeapi.ReadSpec{Storage: id, Key: s.Key, Slices: s.Slices, NoRows: s.NoRows, Reverse: s.Reverse,
		After: s.After, RowLimit: rows}}
	m.Encode(func(body []byte) { name = string(body) })
	return name
}

// readMore is Transaction.Read. The reads stay with the transaction, so a later attempt has them from the start.
func (t *transactor) readMore(reads []Read) ([][]byte, error) {
	if t.bySpec == nil {
		t.bySpec = map[string]*sliceRead{}
		for _, r := range t.reads {
			t.bySpec[specName(r.spec.Storage, &r.spec, r.rows)] = r
		}
	}
	wanted := make([]*sliceRead, len(reads))
	for i := range reads {
		s := &reads[i].Spec
		name := specName(reads[i].Table.Storage, s, lowestLimit(s.RowLimit, s.PartitionRows))
		if wanted[i] = t.bySpec[name]; wanted[i] != nil {
			continue
		}
		r, err := t.addRead(&reads[i], len(reads))
		if err != nil {
			return nil, err
		}
		r.spec.Slices = slices.Clone(s.Slices)
		for j, slice := range s.Slices {
			r.spec.Slices[j] = storeapi.Slice{Start: slices.Clone(slice.Start), End: slices.Clone(slice.End)}
		}
		wanted[i], t.bySpec[name] = r, r
	}
	if err := t.fetch(); err != nil {
		return nil, err
	}
	return pagesOf(wanted), nil
}

func pagesOf(reads []*sliceRead) [][]byte {
	pages := make([][]byte, len(reads))
	for i, r := range reads {
		pages[i] = r.page
	}
	return pages
}

// fetch gets the pages that this attempt lacks, and charges for all of them.
func (t *transactor) fetch() error {
	t.allow(0) // Evaluate may have added participants
	if err := t.probeReads(); err != nil {
		return err
	}
	get := t.prepare
	if t.view == nil {
		get = t.readAtSerial
	}
	if err := get(); err != nil {
		return err
	}
	size := 0
	for _, r := range t.reads {
		if r.page == nil { // its partition has promised this ballot already, and won't again
			return errAgain
		}
		size += len(r.page)
	}
	if size > message.MaxTransactionBytes {
		return errReadsTooLarge
	}
	if err := t.memory.Charge(max(0, int64(size)-t.memory.Held())); err != nil {
		return &coordinator.Overloaded{What: "reading the rows of a transaction: " + err.Error()}
	}
	return nil
}
