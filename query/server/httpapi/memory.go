package httpapi

import (
	"bytes"
	"io"
	"net/http"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes/base/budget"
)

const (
	// bodyCopies is how often a body is charged while it is decoded: two buffers that grow, and the decoded strings.
	bodyCopies = 5
	// itemBytes is charged for each element or member of decoded JSON.
	itemBytes = 96
	// smallValue is the length up to which a scalar is charged after it is written as JSON, and not before.
	smallValue = 4 << 10
)

// meterOf returns a meter of the request's account, which releases what remains when the request ends.
func meterOf(r *http.Request) *budget.Meter { return budget.NewMeter(r.Context(), nil) }

// charge reserves memory, or says why it can't.
func charge(m *budget.Meter, bytes int) *Problem {
	if err := m.Charge(bytes); err != nil {
		return problemOf(plan.MemoryError(err))
	}
	return nil
}

// meteredReader charges for a body as it arrives, so a length that is only announced takes nothing from others.
type meteredReader struct {
	io.Reader
	meter *budget.Meter
}

func (r meteredReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	if failed := r.meter.Charge(bodyCopies * n); failed != nil {
		return 0, failed
	}
	return n, err
}

// commasOutsideStrings counts the separators of a JSON text, which need not be valid.
func commasOutsideStrings(text []byte) (n int) {
	for quoted := false; len(text) > 0; {
		var part []byte
		part, text, _ = bytes.Cut(text, []byte(`"`))
		if !quoted {
			n += bytes.Count(part, []byte(","))
		}
		escapes := len(part) - len(bytes.TrimRight(part, `\`))
		quoted = !quoted || escapes%2 == 1
	}
	return n
}
