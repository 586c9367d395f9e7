package cli

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"
)

const (
	// startPatience is how long a node that is not up yet gets to stop.
	startPatience = 3 * time.Second
	// closePatience is how long a node gets to stop beyond drain_wait and drain_timeout.
	closePatience = time.Minute
)

// errHangUp is a failure, so that a supervisor which gives the node a terminal starts it again.
var errHangUp = errors.New("stopped by SIGHUP, which tells a node in a terminal that the terminal is closed")

// nodeSignals returns a context that ends when the node is told to stop. After that, SIGINT and SIGTERM end the process
// at once. release ends the context and the handling of signals.
//
// SIGHUP stops only a node that has a controlling terminal. To a service, logrotate and reload scripts send it to ask for
// something that a node doesn't need. It stays caught during the drain, because a closing terminal may send it twice.
func nodeSignals(logger *slog.Logger) (_ context.Context, release func()) {
	signal.Ignore(syscall.SIGPIPE) // the reader of the log has gone, which is no reason to stop
	ctx, cancel := context.WithCancelCause(context.Background())
	inTerminal := hasTerminal()
	stops, hangUps, released := make(chan os.Signal, 1), make(chan os.Signal, 1), make(chan struct{})
	signal.Notify(stops, os.Interrupt, syscall.SIGTERM)
	if !signal.Ignored(syscall.SIGHUP) { // as under nohup
		signal.Notify(hangUps, syscall.SIGHUP)
	}
	var running sync.WaitGroup
	running.Go(func() {
		defer signal.Stop(stops)
		for ctx.Err() == nil {
			select {
			case <-released:
				cancel(nil)
			case <-stops:
				cancel(nil)
			case <-hangUps:
				if inTerminal {
					cancel(errHangUp)
				} else {
					logger.Info("ignoring SIGHUP; to change a setting, run nodedb settings or restart the node")
				}
			}
		}
	})
	return ctx, func() {
		close(released)
		running.Wait()
		signal.Stop(hangUps)
	}
}

// hasTerminal reports whether the process has a controlling terminal, wherever its output goes.
func hasTerminal() bool {
	f, err := os.Open("/dev/tty")
	return err == nil && f.Close() == nil
}

// within returns the result of work, or an error once ctx has been done for as long as patience. The process must then
// exit, and the store recovers as it does after a crash. A write to a disk that is full or hangs can't be interrupted,
// and a supervisor may wait for a day before it kills the process.
func within(ctx context.Context, patience time.Duration, work func() error) error {
	done := make(chan error, 1)
	go func() { done <- work() }() // if it is abandoned, it ends with the process
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
	}
	select {
	case err := <-done:
		return err
	case <-time.After(patience):
		return fmt.Errorf("the node did not stop within %s, so the process exits without waiting for it; check the disk", patience)
	}
}
