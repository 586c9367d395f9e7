package shell

import (
	"context"
	"io"
	"strings"
	"testing"
	"testing/synctest"
)

func TestShellEndsWhileItWaitsForInput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // which fails if Run stays blocked
		in, out := io.Pipe()
		defer func() { _ = out.Close() }()
		ctx, cancel := context.WithCancel(t.Context())
		go func() {
			synctest.Wait()
			cancel()
		}()
		var stderr strings.Builder
		if code := Run(ctx, Options{Stdin: in, Stderr: &stderr}); code != ExitFailed || !strings.Contains(stderr.String(), "canceled") {
			t.Errorf("status %d: %s", code, &stderr)
		}
	})
}
