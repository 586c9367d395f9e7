package cli

import (
	"errors"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/query/changes/undo"
)

func TestUndoThatLeavesOutACascadeDoesNotSucceed(t *testing.T) {
	err := undoStatus(&undo.UndoSummary{Restored: 1, LeftOut: []undo.LeftOut{{Table: "shop.items"}}})
	if exit, ok := errors.AsType[cli.ExitCoder](err); !ok || exit.ExitCode() != exitRejects {
		t.Errorf("the command ends with %v", err)
	}
}
