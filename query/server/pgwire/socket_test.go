package pgwire

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/loopback"
)

func TestRawCallsActLikeOrdinaryOnes(t *testing.T) {
	l := eval.Must(net.Listen("tcp", loopback.Or("127.0.134.1")+":0"))
	defer func() { eval.Check(l.Close()) }()
	dialed := eval.Must(net.Dial("tcp", l.Addr().String()))
	from, to := withRawCalls(dialed), withRawCalls(eval.Must(l.Accept()))
	defer func() { eval.Check(to.Close()) }()

	eval.Check(to.SetReadDeadline(time.Now().Add(time.Millisecond)))
	if _, err := to.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("a read without input: %v", err)
	}
	eval.Check(to.SetReadDeadline(time.Time{}))

	// Nobody reads, so the kernel takes only a part of the last write.
	eval.Check(from.SetWriteDeadline(time.Now().Add(200 * time.Millisecond)))
	var sent []byte
	for piece, full := make([]byte, 15_001), false; !full; {
		eval.Must(rand.Read(piece))
		n, err := from.Write(piece)
		if full = errors.Is(err, os.ErrDeadlineExceeded); !full && n < len(piece) {
			t.Fatalf("wrote %d of %d bytes: %v", n, len(piece), err)
		}
		sent = append(sent, piece[:n]...)
	}
	eval.Check(from.Close())
	if got, err := io.ReadAll(to); err != nil || !bytes.Equal(got, sent) {
		t.Errorf("received %d of %d bytes, or others: %v", len(got), len(sent), err)
	}
	if _, err := to.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("a read after the end: %v", err)
	}
}
