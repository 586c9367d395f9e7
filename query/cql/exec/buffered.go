package exec

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file has what SQL's transactions and primary keys need of the executor.

// Buffered is the cluster as a statement of a SQL transaction sees it. Its writes wait for COMMIT, and its reads see them.
type Buffered interface {
	Cluster
	// Private reports whether a table has to be read through this cluster, and not on other nodes or from a cache.
	Private(t *schema.Table) bool
	// Expect announces how many rows the statement will write at most.
	Expect(rows int)
	// Direct reports whether the statement's writes take effect at once after all.
	Direct() bool
	// Lock makes the transaction conflict with others that lock the same rows. It reports false if it cannot.
	Lock(ctx context.Context, r *LockRequest) (locked bool, err error)
}

// LockRequest names rows of one partition that a query has selected FOR UPDATE or FOR SHARE.
type LockRequest struct {
	Table  *schema.Table
	Key    []byte
	Rows   [][]byte // their clustering keys
	Shared bool
}

// Within returns an executor like x that runs on a transaction's buffer, or x itself for nil.
func (x *Executor) Within(b Buffered) *Executor {
	if b == nil {
		return x
	}
	other := x.With(b, x.Guardrails())
	other.rooms = x.rooms
	return other
}

// buffers reports whether writes wait for a COMMIT.
func (x *Executor) buffers() bool {
	b, ok := x.cluster.(Buffered)
	return ok && !b.Direct()
}

// transactionsVersion is the protocol version from which nodes know transactional tables and sequences.
const transactionsVersion = 13

// HasTransactions reports whether all nodes know transactional tables and sequences.
func (x *Executor) HasTransactions() bool { return (&request{x: x}).clusterHas(transactionsVersion) }

// WireError gives an error of the coordinator its code.
func WireError(err error) *wire.Error {
	e, _ := errors.AsType[*wire.Error](wireError(transactionError(err, splitAdvice)))
	return e
}

// DuplicateKey is the error of an INSERT of a key that exists.
func DuplicateKey(t *schema.Table) error {
	var names []string
	for _, c := range slices.Concat(t.PartitionKey, t.Clustering) {
		names = append(names, c.Name)
	}
	return wire.Errorf(wire.CodeInvalid, `duplicate key value violates unique constraint "%s_pkey": table %s.%[1]s `+
		"already has a row with this (%[3]s)", t.Name, t.Keyspace, strings.Join(names, ", ")).WithState(sqlstate.UniqueViolation)
}

// insertNew writes rows that must not exist, in a round for each partition. It counts them.
func (w *RowWriter) insertNew(writes []coordinator.Write) error {
	var partitions [][]coordinator.Write
	places := map[string]int{}
	for _, write := range writes {
		at, ok := places[string(write.Mutation.Key)]
		if !ok {
			at, partitions = len(partitions), append(partitions, nil)
			places[string(write.Mutation.Key)] = at
		}
		partitions[at] = append(partitions[at], write)
	}
	// A row may bring a claim and its former holder into the transaction, for each unique index.
	most := requestRows
	if uniques := len(w.x.current(writes[0].Table).Uniques()); uniques > 0 {
		most = max(1, (message.MaxParticipants-1)/(2*uniques))
	}
	_, err := inParallel(len(partitions), maxRounds, func(i int) error {
		for rows := range slices.Chunk(partitions[i], most) {
			if err := w.insertPartition(rows); err != nil {
				return err
			}
		}
		return nil
	})
	return err
}

func (w *RowWriter) insertPartition(writes []coordinator.Write) error {
	t, count := writes[0].Table, int64(len(writes))
	var keys [][]byte
	for _, write := range writes {
		for _, entry := range write.Mutation.Rows {
			keys = append(keys, entry.Clustering)
		}
	}
	if slices.SortFunc(keys, bytes.Compare); len(slices.CompactFunc(slices.Clone(keys), bytes.Equal)) < len(keys) {
		return DuplicateKey(t)
	}
	writes, err := merge(writes)
	if err != nil {
		return err
	}
	r := request{x: w.x, ctx: context.WithoutCancel(w.ctx), params: &w.params}
	r.openMemory()
	defer r.closeMemory()
	read := r.readOf(&writes[0])
	decide := func(pages [][]byte, stamp int64) ([]coordinator.Write, error) {
		found := before{rows: map[string]row.View{}}
		if _, err := found.take(t, pages[0]); err != nil {
			return nil, err
		}
		for _, key := range keys {
			if v := found.rows[string(key)]; len(v) > 0 && v.LiveAt(read.Spec.Now) {
				return nil, DuplicateKey(t)
			}
		}
		m, err := Restamp(&writes[0].Mutation, stamp)
		return []coordinator.Write{{Table: t, Mutation: m}}, err
	}
	err = w.whileOverloaded(func() error { return r.commit(&Txn{Reads: []TxnRead{read}, Decide: decide, byKey: true}) })
	switch {
	case err == nil:
		w.written.Add(count)
	case mayHaveWritten(err):
		w.unknown.Add(count)
	default:
		return err
	}
	w.changed.Store(true) // a second attempt would meet these rows
	return err
}
