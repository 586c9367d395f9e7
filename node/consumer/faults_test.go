package consumer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/gossip/clock"
)

func TestPiecesThatWereAcknowledgedAreNotRepeated(t *testing.T) {
	s := newScene(t)
	var want []string
	for p := range 8 {
		s.db.Exec(fmt.Sprintf("INSERT INTO k.t (p) VALUES (%d);", p))
		want = append(want, fmt.Sprint("c", p))
	}
	requests := 0
	s.want(strings.Join(want, " "), func(events int) int {
		if events > 1 {
			return http.StatusRequestEntityTooLarge
		}
		if requests++; requests == 3 || requests == 6 {
			return http.StatusTooManyRequests
		}
		return http.StatusOK
	})
}

// slowSink takes a second for each event.
type slowSink struct {
	Sink
	taken []Event
}

func (*slowSink) String() string { return "the slow sink" }

func (s *slowSink) Send(ctx context.Context, events []Event) error {
	err := clock.Sleep(ctx, time.Duration(len(events))*time.Second)
	if err == nil {
		s.taken = append(s.taken, events...)
	}
	return err
}

func TestSlowSinkGetsSmallerBatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sink, events := &slowSink{}, make([]Event, maxBatchEvents)
		for i := range events {
			events[i].Position = fmt.Sprint(i)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		r := &run{Options: Options{Sink: sink, Say: func(string, ...any) {}}, limit: maxBatchEvents}
		err := r.sendAll(ctx, events)
		if err != nil || !slices.EqualFunc(sink.taken, events, func(a, b Event) bool { return a.Position == b.Position }) {
			t.Errorf("the sink took %d events, and the error is %v", len(sink.taken), err)
		}
	})
}

func TestInterruptEndsAWriteToAFullPipe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reader, writer := io.Pipe()
		defer func() { _ = reader.Close() }()
		ctx, interrupt := context.WithCancel(t.Context())
		defer interrupt()
		time.AfterFunc(time.Hour, interrupt)
		r := &run{Options: Options{Sink: &Printer{Out: writer}, Say: t.Errorf}, limit: maxBatchEvents}
		if err := r.sendAll(ctx, make([]Event, 1)); !errors.Is(err, context.Canceled) || r.delivered.Load() != 0 {
			t.Errorf("%d events were delivered, and the error is %v", r.delivered.Load(), err)
		}
	})
}

func TestSummaryHasNoControlCharacters(t *testing.T) {
	var out strings.Builder
	err := (&Printer{Out: &out}).Send(t.Context(), []Event{{Op: "c", JSON: []byte("{\"after\":{\"v\":\"é\u009b2J\"}}")}})
	if err != nil || !strings.Contains(out.String(), `é\u009b2J`) {
		t.Errorf("got %q and the error %v", out.String(), err)
	}
}

func TestPositionFileIsOnlyForItsStreams(t *testing.T) {
	path := filepath.Join(t.TempDir(), "position")
	for _, saved := range []string{"", "0,1"} {
		if err := (FileStore{path, saved}).Save(t.Context(), "05abc"); err != nil {
			t.Fatal(err)
		}
		for _, read := range []string{"", "0", "0,1"} {
			position, err := FileStore{path, read}.Load(t.Context())
			if same := saved == read; (err == nil) != same || (position == "05abc") != same {
				t.Errorf("saved for %q and read for %q: got %q and the error %v", saved, read, position, err)
			}
		}
	}
}

func TestGapStaysAGapIfTheNextNodeKnowsNoTable(t *testing.T) {
	refusing := func(status int) string {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) }))
		t.Cleanup(server.Close)
		return server.URL
	}
	nodes := NewNodes(nodeAt(refusing(http.StatusGone)), nodeAt(refusing(http.StatusBadRequest)))
	_, err := Run(t.Context(), Options{Nodes: nodes, Keyspace: "k", Table: "t", Sink: &Printer{Out: io.Discard}, Say: t.Logf})
	if !errors.As(err, new(*GapError)) {
		t.Errorf("got the error %v", err)
	}
}
