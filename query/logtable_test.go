package query

import (
	"strings"
	"testing"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/wire"
)

func TestATimeoutOfALogTableSaysHowToRetry(t *testing.T) {
	e, n, s := smallTable(t)
	must(t, e, s, "CREATE TABLE lines (v int) WITH series = {}", "CREATE TABLE keyed (v int PRIMARY KEY)")
	for _, c := range []struct {
		table   string
		failure error
		code    wire.ErrorCode
		advises bool
	}{
		{"lines", &coordinator.Timeout{Write: true}, wire.CodeWriteTimeout, true},
		{"lines", &coordinator.Unavailable{}, wire.CodeUnavailable, false},
		{"keyed", &coordinator.Timeout{Write: true}, wire.CodeWriteTimeout, false},
	} {
		n.mu.fail = c.failure
		params := &Params{Level: consistency.One, Timestamp: NoTimestamp}
		_, err := e.Query(t.Context(), s, "INSERT INTO "+c.table+" (v) VALUES (1)", params)
		if code(t, err) != c.code || strings.Contains(err.Error(), "Idempotency-Key") != c.advises {
			t.Errorf("%s: %v", c.table, err)
		}
	}
}
