package txn

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// MaxReads is the most reads that one transaction may have. Package message has its other limits.
const MaxReads = limits.Items

// Read is a read of one partition. Spec has no index, token range, Count or Columns.
type Read struct {
	Table *schema.Table
	Spec  storeapi.ReadSpec
	Use   Use
}

// Use tells a SQL transaction how to lock and validate a Read. A round orders all its reads, and ignores it.
type Use uint8

// The uses.
const (
	ForWrite       Use = iota
	ForShare           // the first row must not change, but others may read it
	Unlocked           // it may change, and the answer may be stale
	UnlockedSerial     // it may change
)

// Partition names a partition of a table.
type Partition struct {
	Table *schema.Table
	Token vnodes.Token
	Key   []byte
}

// Request reads and writes several partitions atomically. Transactions, lightweight transactions at SERIAL
// and SERIAL reads are strictly serializable together.
type Request struct {
	Level consistency.Level // of the commit; the rounds are always at SERIAL
	Reads []Read            // a partition may have several
	// Writes may name the partitions that are written without being read, which saves a round trip.
	Writes   []Partition
	ReadOnly bool // Evaluate returns no writes
	// Shareable allows the transaction to share a round with others, under contention. Evaluate may then run on another
	// goroutine while Transact waits, and must read the database only through its Transaction.
	Shareable bool
	// Stale, if set, says that the caller has read before, and only starts over after an error of Evaluate. The reads
	// that led to such an error are not validated. Stale checks within the datacenter whether the caller's reads still
	// hold. It is called after a wait for other transactions across datacenters, and its error ends the transaction.
	Stale func(context.Context) error
	// Large allows message.MaxLargeParticipants.
	Large bool
	// Draft, if set, says that the caller is committing this draft. The transaction passes the rows that the draft has
	// reserved, and does not wait for those of another draft, which might be waiting too.
	Draft string
	// Span is the number of timestamps above Transaction.Stamp that the writes may use.
	Span  int64
	Trace [16]byte
	// Evaluate returns what to write. It runs on the caller's goroutine, any number of times. Only the last call
	// counts, and earlier ones may see an inconsistent state. If Transact returns nil or Evaluate's error, the last
	// call saw a strictly serializable snapshot; but see Stale.
	Evaluate func(tx *Transaction) ([]coordinator.Write, error)
}

// Transaction is what one call of Evaluate sees.
type Transaction struct {
	// Pages answer the request's Reads. A page has all rows of its slices, or at least RowLimit live ones.
	Pages [][]byte
	// Stamp is the timestamp for the writes. It is above all that was read, and above the participants' earlier rounds.
	Stamp int64
	// Read adds reads to the transaction, in one round trip. Evaluate must return at once if it fails: the error may
	// only mean that Evaluate has to run again.
	Read func(reads ...Read) ([][]byte, error)
}

// Transact runs a transaction, and retries it after conflicts. If OutcomeUnknown is true of its error, all or none of
// the writes take effect. After any other error nothing was written.
func (c *Coordinator) Transact(ctx context.Context, r *Request) error {
	patience := reservedPatience
	if r.Draft != "" {
		patience = 0
	} else if r.Large {
		patience = SQLPatience
	}
	return c.pastReservations(ctx, patience, func() error { return c.transact(ctx, r) })
}

func (c *Coordinator) transact(ctx context.Context, r *Request) error {
	sched.From(ctx).AwaitsSync()
	if !r.ReadOnly {
		if err := c.Clock.AdmitWrite(); err != nil {
			return &coordinator.ClockSkew{Why: err}
		}
	}
	t := &transactor{c: c, r: r, client: ctx, begun: time.Now(), span: c.Traces.Span(r.Trace, "coordinator")}
	t.ownTimeout = coordinator.TimeoutOf(ctx)
	timeout := c.core.Timeouts().For(ctx).Write
	if r.ReadOnly {
		timeout = c.core.Timeouts().For(ctx).Read
	}
	// Votes that were sent are seen through, even if the client has left.
	var cancel context.CancelFunc
	t.ctx, cancel = context.WithDeadline(context.WithoutCancel(ctx), coordinator.EndOf(ctx, t.begun, timeout))
	defer cancel()
	t.memory.Init(c.Memory)
	defer t.memory.Close()
	t.allowance = allowance{client: ctx, timeout: timeout}
	defer t.allowance.release()
	if err := t.enlist(); err != nil {
		return err
	}
	table, token := &schema.Table{}, vnodes.Token(0)
	if len(t.parts) > 0 {
		table, token = t.parts[0].r.Table, t.parts[0].r.Spec.Token
	}
	place, err := c.core.Admit(ctx, table, token)
	if err != nil {
		return err
	}
	defer c.core.Release(place)
	if err = t.run(); errors.Is(err, errGrouped) {
		err = t.runInGroup()
	}
	if timeout, ok := errors.AsType[*coordinator.Timeout](err); ok {
		own := *timeout // members of a group share theirs
		own.Transaction, err = true, &own
	}
	t.count(err)
	t.releaseParticipants()
	if err == nil {
		err = t.verdict
	}
	t.span.End("transaction", err)
	return err
}

// OutcomeUnknown reports whether a transaction that failed with err may still take effect, as a whole.
func OutcomeUnknown(err error) bool {
	var timeout *coordinator.Timeout
	return errors.As(err, &timeout) && timeout.Write
}

// ErrTableGone says that a table was dropped or truncated during a transaction, which wrote nothing.
var ErrTableGone = errors.New("a table was dropped or truncated during the transaction, and nothing was written")

// Conflict says that a transaction lost to others until its deadline. Nothing was written.
type Conflict struct {
	Table    string // its full name
	Key      []byte // of the partition of the last conflict
	Attempts int
}

func (e *Conflict) Error() string {
	return fmt.Sprintf("The transaction conflicted with others on a partition of %s until it timed out (%d attempts). "+
		"Nothing was written: retry it", e.Table, e.Attempts)
}

// TooLarge says that a transaction exceeds a limit. Nothing was written.
type TooLarge struct {
	What  string // a plural, such as "partitions"
	Limit int
}

func (e *TooLarge) Error() string {
	return fmt.Sprintf("The transaction exceeds the limit of %d %s", e.Limit, e.What)
}

// NotTransactional says that a table can't take part in transactions.
type NotTransactional struct{ Table, Why string }

func (e *NotTransactional) Error() string {
	return fmt.Sprintf("%s cannot be used in a transaction: %s", e.Table, e.Why)
}

func checkTransactional(t *schema.Table) error {
	why := ""
	switch {
	case t.IsCounter():
		why = "it has counters"
	case t.Options.Memory:
		why = "it is a memory table"
	case t.View != nil:
		why = "it is a materialized view"
	default:
		return nil
	}
	return &NotTransactional{t.FullName(), why}
}
