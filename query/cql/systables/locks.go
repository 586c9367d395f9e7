package systables

import "time"

// LockWait says that one SQL session waits for another.
type LockWait struct {
	Node, BlockingNode string
	PID, BlockingPID   int32
	Lock, Mode         string
	Since              int64 // microseconds
	Queued             bool  // the other session waits too, ahead in the same queue
}

func lockWaitRows(e *emitter) error {
	host, ok := e.src.(interface{ LockWaits() []LockWait })
	if !ok {
		return nil
	}
	for i, w := range host.LockWaits() {
		waited := max(0, time.Since(time.UnixMicro(w.Since)))
		err := e.row(fields{
			"node": text(w.Node), "number": bigint(int64(i)), "pid": bigint(int64(w.PID)), "lock": text(w.Lock), "mode": text(w.Mode),
			"blocking_node": text(w.BlockingNode), "blocking_pid": bigint(int64(w.BlockingPID)), "blocker_waits": boolean(w.Queued),
			"waited_ms": bigint(waited.Milliseconds()),
		})
		if err != nil {
			return err
		}
	}
	return nil
}
