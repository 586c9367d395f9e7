package schema

import (
	"bytes"
	"testing"
	"time"
)

func levelChange(op Op, level, role string, options ...string) Change {
	ch := Change{Op: op, Name: level, Role: RoleDef{Member: role}, Options: map[string]string{}}
	for i := 0; i < len(options); i += 2 {
		ch.Options[options[i]] = options[i+1]
	}
	return ch
}

func TestServiceLevels(t *testing.T) {
	create := levelChange(CreateServiceLevel, "olap", "", "shares", "200", "timeout", "1m", "workload_type", "batch")
	c := apply(t, Empty(), create,
		levelChange(CreateServiceLevel, "oltp", "", "timeout", "50ms", "workload_type", "interactive"),
		Change{Op: CreateRole, Name: "ann"}, Change{Op: CreateRole, Name: "team"},
		levelChange(AttachServiceLevel, "oltp", "ann"), levelChange(AttachServiceLevel, "olap", "team"),
		Change{Op: GrantRole, Name: "team", Role: RoleDef{Member: "ann"}}, *keyspaceFor("ann", "ks"))
	golden(t, "change-service-level", create.Append(nil))
	golden(t, "catalog-service-levels", c.Append(nil))
	if got, err := DecodeChange(create.Append(nil)); err != nil || !bytes.Equal(got.Append(nil), create.Append(nil)) {
		t.Errorf("decoded %v, %v", got, err)
	}
	const short = 50 * time.Millisecond
	for i, step := range []struct {
		change Change
		want   EffectiveLevel
	}{
		{Change{Op: CreateServiceLevel, Name: "olap", IfExists: true},
			EffectiveLevel{ServiceLevel{"olap", 200, short, WorkloadBatch, false}, "oltp", "olap", "oltp"}},
		{levelChange(AlterServiceLevel, "olap", "", "allow_scans", "false"),
			EffectiveLevel{ServiceLevel{"olap", 200, short, WorkloadBatch, true}, "oltp", "olap", "olap"}},
		{levelChange(AlterServiceLevel, "oltp", "", "timeout", "null", "shares", "7"),
			EffectiveLevel{ServiceLevel{"oltp", 7, time.Minute, WorkloadBatch, true}, "olap", "olap", "olap"}},
		{levelChange(DropServiceLevel, "olap", ""),
			EffectiveLevel{ServiceLevel{"oltp", 7, 0, WorkloadInteractive, false}, "oltp", "oltp", "oltp"}},
		{levelChange(DetachServiceLevel, "", "ann"), *defaultLevel},
		{create, *defaultLevel}, // DROP has detached the former level of this name
	} {
		c = apply(t, c, step.change)
		decoded, err := DecodeCatalog(c.Append(nil))
		if err != nil || c.Size() != len(c.Append(nil)) {
			t.Fatalf("step %d: size %d, %v", i, c.Size(), err)
		}
		for _, roles := range []*Roles{c.Roles, decoded.Roles} {
			if got := *roles.EffectiveLevel("ann"); got != step.want {
				t.Errorf("step %d: got %+v, want %+v", i, got, step.want)
			}
		}
		if n := testing.AllocsPerRun(10, func() { c.Roles.EffectiveLevel("ann") }); n != 0 {
			t.Errorf("a lookup allocates %v times", n)
		}
	}
}

func TestForbiddingScansWaitsForTheUpgrade(t *testing.T) {
	create := levelChange(CreateServiceLevel, "app", "", "allow_scans", "false")
	commit := Change{Op: ChangeDraft, More: More{Draft: &DraftChange{Changes: []EncodedChange{create.Append(nil)}}}}
	if create.Version() != 15 || commit.Version() != 15 {
		t.Errorf("the change has version %d, and its transaction %d", create.Version(), commit.Version())
	}
	golden(t, "catalog-no-scans", apply(t, Empty(), create).Append(nil))
}
