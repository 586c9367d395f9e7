package message

import (
	"context"
	"errors"

	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// Moved reports whether a replica refused because the ring (or schema) went on, and the epoch to catch up with.
func Moved(err error) (epoch uint64, ok bool) {
	var re *rpc.RemoteError
	if errors.As(err, &re) && re.Code == rpc.CodeNotOwner {
		return re.Epoch, true
	}
	return 0, false
}

// IsTimeout reports whether a replica's outcome is unknown rather than refused.
func IsTimeout(err error) bool {
	if re, ok := errors.AsType[*rpc.RemoteError](err); ok {
		return re.Code == rpc.CodeExpired
	}
	return errors.Is(err, rpc.ErrTimeout) || errors.Is(err, rpc.ErrUnreachable) || errors.Is(err, rpc.ErrClosed)
}

// WantsHint reports whether a replica that failed so should get the mutation later. One that it can never take is found out when the hint is delivered, and its ranges
// are compared then.
func WantsHint(err error) bool { return !IsDropped(err) }

func hasCode(err error, code rpc.Code) bool {
	re, ok := errors.AsType[*rpc.RemoteError](err)
	return ok && re.Code == code
}

// IsDropped reports whether a replica knows that the mutation's table was dropped or truncated.
func IsDropped(err error) bool { return hasCode(err, rpc.CodeDropped) }

// IsClockRefusal reports whether a replica found the coordinator's clock too far ahead of its own.
func IsClockRefusal(err error) bool { return hasCode(err, rpc.CodeClock) }

// IsFull reports whether a replica's row is as large as it may become. Another replica may not have found that out yet.
func IsFull(err error) bool { return hasCode(err, rpc.CodeFull) }

// IsDiskFull reports whether a replica has no room for a write.
func IsDiskFull(err error) bool { return hasCode(err, rpc.CodeDiskFull) }

// IsUnfinished reports whether a replica has accepted what a conditional statement wants to write, and not committed it.
func IsUnfinished(err error) bool { return hasCode(err, rpc.CodeUnfinished) }

// IsOverload reports whether a replica shed a request unexecuted.
func IsOverload(err error) bool { return hasCode(err, rpc.CodeOverloaded) }

// IsRefusal reports whether a replica refuses a write for what it is: it would do so again.
func IsRefusal(err error) bool { return hasCode(err, rpc.CodeInvalid) }

// WroteNothing reports whether a replica has refused a write before any of it reached the store.
func WroteNothing(err error) bool {
	return IsRefusal(err) || IsOverload(err) || IsDropped(err) || hasCode(err, rpc.CodeNotOwner) ||
		hasCode(err, rpc.CodeDiskFull) || hasCode(err, rpc.CodeNotReady)
}

// DroppedAt is the epoch of a replica that knows the table to be dropped or truncated, and 0 for other errors.
func DroppedAt(err error) uint64 {
	if err == nil {
		return 0
	}
	var re *rpc.RemoteError
	if errors.As(err, &re) && re.Code == rpc.CodeDropped {
		return re.Epoch
	}
	return 0
}

// ErrLost refuses a read of damaged rows that are not rebuilt yet.
var ErrLost = &rpc.RemoteError{Code: rpc.CodeDamaged, Message: "the replica is rebuilding damaged rows"}

// ErrLacking refuses a read of a range that the replica gained while it was absent, and has not fetched yet.
var ErrLacking = &rpc.RemoteError{Code: rpc.CodeDamaged, Message: "the replica is fetching ranges that moved while it was down"}

// AsRemote gives storage's failures their code.
func AsRemote(err error) error {
	if err == nil {
		return nil
	}
	var re *rpc.RemoteError
	switch {
	case errors.As(err, &re):
		return re
	case errors.Is(err, storeapi.ErrLost):
		return ErrLost
	case errors.Is(err, storeapi.ErrDamaged):
		return &rpc.RemoteError{Code: rpc.CodeDamaged, Message: err.Error()}
	case errors.Is(err, storeapi.ErrDropped):
		return &rpc.RemoteError{Code: rpc.CodeDropped, Message: err.Error()}
	case errors.Is(err, storeapi.ErrDiskFull):
		return &rpc.RemoteError{Code: rpc.CodeDiskFull, Message: err.Error()}
	case errors.Is(err, storeapi.ErrFull):
		return &rpc.RemoteError{Code: rpc.CodeFull, Message: err.Error()}
	case errors.Is(err, storeapi.ErrTooLarge):
		return &rpc.RemoteError{Code: rpc.CodeInvalid, Message: err.Error()}
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		return &rpc.RemoteError{Code: rpc.CodeExpired, Message: err.Error()}
	}
	return err
}

// ErrClosing refuses what comes, or still waits, when the node stops.
var ErrClosing = &rpc.RemoteError{Code: rpc.CodeNotReady, Message: "the replica is shutting down"}

// Malformed refuses a request that cannot be decoded.
func Malformed(err error) error { return &rpc.RemoteError{Code: rpc.CodeInvalid, Message: err.Error()} }
