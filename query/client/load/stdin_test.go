package load

import (
	"context"
	"errors"
	"io"
	"os"
	"strings"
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

// readHook is an empty input that calls a function when it is read.
type readHook func()

func (h readHook) Read([]byte) (int, error) { h(); return 0, io.EOF }

func TestSetupMovesToAPeer(t *testing.T) {
	first, peer := newServer(t, "k partition_key int"), newServer(t, "k partition_key int")
	first.mu.peers = []string{peer.Addr().String()}
	o := options(t, first, "")
	o.Input = io.MultiReader(strings.NewReader("k\n"+strings.Repeat("1000000\n", 100)), readHook(func() {
		_ = first.Close()
		first.drop()
	}))
	mustLoad(t, o, 100, 0)
	wantRows(t, peer, "k=1000000")
}
