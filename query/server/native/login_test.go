package native

import (
	"context"
	"errors"
	"io"
	"testing"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/wire"
)

var errBusyLogin = wire.Errorf(wire.CodeOverloaded, "busy")

func TestDriversGetNoErrorFromABusyLogin(t *testing.T) {
	_, addr := start(t, Options{
		Engine:       &fakeEngine{},
		Authenticate: func(context.Context, string, string, string) (*query.Login, error) { return nil, errBusyLogin },
	})
	_, err := wire.Dial(t.Context(), addr, wire.ClientOptions{User: "ann", Driver: "DataStax Python Driver"})
	if !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("a driver got %v, want the end of the connection", err)
	}
	_, err = wire.Dial(t.Context(), addr, wire.ClientOptions{User: "ann"})
	if e, ok := errors.AsType[*wire.Error](err); !ok || e.Code != wire.CodeOverloaded {
		t.Errorf("nodedb's own client got %v, want the reason", err)
	}
}

func TestDrainEndsAWaitingLogin(t *testing.T) {
	waiting := make(chan struct{})
	s, addr := start(t, Options{
		Engine: &fakeEngine{},
		Authenticate: func(ctx context.Context, _, _, _ string) (*query.Login, error) {
			close(waiting)
			<-ctx.Done()
			return nil, errBusyLogin
		},
	})
	drained := make(chan error, 1)
	go func() {
		<-waiting
		drained <- s.Drain(t.Context())
	}()
	_, err := wire.Dial(t.Context(), addr, wire.ClientOptions{User: "ann", Driver: "any"})
	if !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Fatalf("got %v, want the end of the connection", err)
	}
	if err := <-drained; err != nil {
		t.Error(err)
	}
}
