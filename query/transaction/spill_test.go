package transaction

import (
	"testing"

	"github.com/nodedb/nodedb/query/constraints"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/guardrails"
)

func TestAWriteWithForeignKeysMaySpillButTheirDeferredCheckMayNot(t *testing.T) {
	for name, owe := range map[string]func(*obligations){
		"a check at the end of the statement": func(ob *obligations) { ob.owed = make([]constraints.Obligation, 1) },
		"a deferred check":                    func(ob *obligations) { ob.deferred = make([]deferral, 1) },
		"a parent's lock":                     func(ob *obligations) { ob.parents = make([]parentLock, 1) },
	} {
		b := New(exec.New(clockOnly{}, exec.Options{Guardrails: &guardrails.Settings{}}), nil, Host{})
		owe(&b.obligations)
		if write := (&Overlay{b: b, s: Statement{Linked: true}}); !write.maySpill() {
			t.Errorf("owing %s, a write may not spill", name)
		}
		if check := (&Overlay{b: b, s: Statement{checksDeferred: true}}); check.maySpill() {
			t.Errorf("owing %s, the check of deferred constraints may commit unchecked rows", name)
		}
	}
}
