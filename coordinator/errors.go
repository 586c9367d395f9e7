package coordinator

import (
	"errors"
	"fmt"
	"strings"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/clock"
)

// ErrNoKeyspace says that a request's keyspace is gone.
var ErrNoKeyspace = errors.New("keyspace does not exist")

// Unavailable: too few live replicas; nothing was written.
type Unavailable struct {
	Level           consistency.Level
	Required, Alive int
	BatchLog        bool // no other node is up that could keep the batch
	Shortage        consistency.Shortage
	Former          string // the address of a former replica that has yet to hand over its rows
}

func (e *Unavailable) Error() string {
	if e.BatchLog {
		return "Cannot write the batch log: no other node is up to store it. " +
			"Start the nodes that are down (nodedb status lists them), or send an UNLOGGED batch"
	}
	text := fmt.Sprintf("Cannot achieve consistency level %s (replicas required: %d, alive: %d)", e.Level, e.Required, e.Alive)
	where := ""
	if e.Shortage.Datacenter != "" {
		where = " in datacenter " + e.Shortage.Datacenter
	}
	otherwise := ", or use a lower consistency level"
	if e.Level.IsSerial() {
		otherwise = ". A lightweight transaction requires that many replicas at any consistency level"
	}
	switch {
	case e.Former != "":
		return text + ". The data moved while its former replica " + e.Former + " was down, and that node has not " +
			"handed over its rows yet. Start it, or remove it if it is permanently lost" + otherwise
	case e.Shortage.Streaming:
		return text + ". The data is still being streamed to its new replicas" + where +
			" (see nodedb ring plan). Until streaming finishes, use a consistency level that the previous replicas can " +
			"meet, such as ONE"
	case e.Shortage.TooFew:
		return fmt.Sprintf("%s. The keyspace has %d replicas of this data%s. Add nodes, "+
			"or change the replication factor with ALTER KEYSPACE%s", text, e.Shortage.Replicas, where, otherwise)
	case e.Required > 1:
		return text + ". Start the nodes that are down (nodedb status lists them)" + otherwise
	}
	return text + ". Start the nodes that are down (nodedb status lists them)"
}

// Timeout: the level was not met in time.
type Timeout struct {
	Write              bool
	Kind               WriteKind
	Level              consistency.Level
	Received, BlockFor int
	DataPresent        bool
	Transaction        bool // which is not safe to send again, even with the same timestamp
}

func (e *Timeout) Error() string {
	text := fmt.Sprintf("Operation timed out: %d of %d replicas answered at %s", e.Received, e.BlockFor, e.Level)
	if e.Kind == WriteCounter {
		return text + ". The counter update may or may not have been applied: read the counter before you retry, " +
			"or it may be applied twice"
	}
	if e.Transaction && e.Write {
		return text + ". Either all of the transaction is applied or none: read at SERIAL to learn which, before you retry"
	}
	if e.Transaction {
		return text + ". Nothing was written: retry the transaction"
	}
	if e.Write {
		return text + ". The write may or may not have been applied: retry it with the same timestamp, or read the data to check"
	}
	return text + ". Nothing was changed: retry, with a smaller page size or a LIMIT if it times out again"
}

// Failure: too many replicas failed.
type Failure struct {
	Write                      bool
	Kind                       WriteKind
	Level                      consistency.Level
	Received, BlockFor, Failed int
	DataPresent                bool
	DiskFull                   bool     // a replica had no room for the write
	Reason                     string   // the first failure's text
	Nodes                      []string // addresses of all replicas that failed: Failed counts those the level waits for
}

func (e *Failure) Error() string {
	where := ""
	if len(e.Nodes) > 0 {
		where = " (" + strings.Join(e.Nodes, ", ") + "; see their logs)"
	}
	return fmt.Sprintf("Operation failed: %d replicas failed%s, %d of %d answered at %s: %s", e.Failed, where, e.Received, e.BlockFor, e.Level, e.Reason)
}

// Overloaded: shed before anything was done.
type Overloaded struct{ What string }

func (e *Overloaded) Error() string { return "Overloaded: " + e.What }

// ClockSkew: this node's clock differs too much from the others' to stamp writes; nothing was written.
type ClockSkew struct{ Why error }

func (e *ClockSkew) Error() string {
	if errors.Is(e.Why, clock.ErrCorrected) {
		return fmt.Sprintf("Nothing was written: %v. Run it again", e.Why)
	}
	return fmt.Sprintf("Nothing was written: %v. Synchronize its clock with NTP; until then, write through another node", e.Why)
}

func (e *ClockSkew) Unwrap() error { return e.Why }

// NothingWritten reports whether an error says that nothing was written.
func NothingWritten(err error) bool {
	return errors.As(err, new(*Unavailable)) || errors.As(err, new(*Overloaded)) || errors.As(err, new(*ClockSkew)) ||
		errors.As(err, new(*view.SchemaChanged))
}
