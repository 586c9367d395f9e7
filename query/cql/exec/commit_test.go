package exec

import (
	"errors"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/query/wire"
)

func TestOnlyAWriteTimeoutLeavesTheOutcomeOpen(t *testing.T) {
	for _, test := range []struct {
		err  error
		want string
	}{
		{&coordinator.Failure{Write: true, Kind: coordinator.WriteCAS, Failed: 2, Reason: "the disk is full"}, "the disk is full"},
		{&coordinator.Timeout{Write: true, Kind: coordinator.WriteCAS}, "read at SERIAL"},
	} {
		err := asInTransaction(test.err)
		got, _ := errors.AsType[*wire.Error](wireError(err))
		if !mayHaveWritten(err) || got.Code != wire.CodeWriteTimeout || !strings.Contains(got.Message, test.want) {
			t.Errorf("%v became %v", test.err, got)
		}
	}
}
