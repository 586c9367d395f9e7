package load

import (
	"context"
	"errors"
	"runtime/metrics"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/budget"
)

// Caps on one input of a fuzz target.
const (
	fuzzBytes     = 64 << 10
	fuzzAccount   = 64 << 20
	fuzzAllocated = 1 << 30 // in all, garbage included
	fuzzTime      = 10 * time.Second
)

var fuzzFlags = []string{"", "header=none", "header=2-3", "quote='", "escape=backslash", "escape=cqlsh", "delimiter=;",
	"short-rows=null", "last-line=end", "names=snake", "key=id", "null=NA decimal=,", "columns=id,b", "dates=serial"}

// FuzzDialects gives any text to all that reads CSV: encoding, dialect, header, second table, types and values.
func FuzzDialects(f *testing.F) {
	for i, c := range createCases {
		f.Add([]byte(c.file), uint8(i))
	}
	f.Add([]byte("sep=;\r\nid;b\r\n1;\"a\\\"b\"\r\nTotal;\r\n"), uint8(0))
	f.Add([]byte("\xff\xfei\x00d\x00\t\x00b\x00\r\x001\x00\t\x00\\\x00N\x00"), uint8(0))
	f.Fuzz(func(t *testing.T, file []byte, flags uint8) {
		fuzzLoad(t, file, "format=csv "+fuzzFlags[int(flags)%len(fuzzFlags)])
	})
}

// FuzzJSON does the same for JSON in lines, in arrays and inside an object.
func FuzzJSON(f *testing.F) {
	for _, file := range []string{`{"id": 1, "b": [NaN, 1e5]}` + "\n" + `{"id": "2024-01-01"}`, `[{"id": {"a": [[]]}}, {}]`,
		`{"n": -Infinity, "rows": [{"id": "\u00000xff"}]}`, "{\n\"id\": 1\n}\n{\n\"id\": 2.50\n}", strings.Repeat(`{"a":`, 50)} {
		f.Add([]byte(file), uint8(0))
	}
	f.Fuzz(func(t *testing.T, file []byte, flags uint8) {
		fuzzLoad(t, file, []string{"", "format=ndjson", "key=id", "names=snake"}[flags%4])
	})
}

func fuzzLoad(t *testing.T, file []byte, flags string) {
	if len(file) > fuzzBytes {
		t.Skip()
	}
	ctx, cancel := context.WithTimeout(t.Context(), fuzzTime)
	defer cancel()
	account := (&budget.Pool{Request: fuzzAccount, Total: fuzzAccount}).Open()
	before := allocated()
	_, err := dryRun(budget.With(ctx, account), file, flags)
	if used := allocated() - before; errors.Is(err, budget.ErrPanic) || ctx.Err() != nil || used > fuzzAllocated {
		t.Fatalf("with %q: %d bytes allocated, time: %v, error: %v", flags, used, ctx.Err(), err)
	}
}

func allocated() uint64 {
	sample := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	metrics.Read(sample)
	return sample[0].Value.Uint64()
}
