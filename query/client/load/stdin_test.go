package load

import (
	"context"
	"errors"
	"os"
	"testing"
	"time"
)

func TestLoadEndsWhileItWaitsForInput(t *testing.T) {
	in, out, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer func(stdin *os.File) { os.Stdin, _, _ = stdin, in.Close(), out.Close() }(os.Stdin)
	os.Stdin = in
	if err := in.SetReadDeadline(time.Now().Add(10 * time.Second)); err != nil {
		t.Fatal(err)
	}
	for _, create := range []bool{false, true} {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		_, err := Run(ctx, Options{Table: "ks.t", File: "-", Create: create, Hosts: []string{"127.0.0.1:0"}})
		if cancel(); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("with create=%t: %v", create, err)
		}
	}
}
