package migrate

import (
	"fmt"
	"testing"
	"time"

	"github.com/nodedb/nodedb/query/wire"
)

func TestOnlyARecentSchemaChangeExcusesARefusal(t *testing.T) {
	unknown := fmt.Errorf("%w: %w", ErrSource, wire.Errorf(wire.CodeInvalid, "Undefined column name w"))
	s := schemaTracker{settlesBy: time.Now().Add(schemaAgreement)}
	if !s.maySettle(unknown) || s.maySettle(ErrFinished) || s.maySettle(wire.Errorf(wire.CodeUnauthorized, "no")) {
		t.Error("want only the unknown column to be tried again")
	}
	if s.settlesBy = time.Now(); s.maySettle(unknown) {
		t.Error("the unknown column is tried again after the nodes should have agreed")
	}
}
