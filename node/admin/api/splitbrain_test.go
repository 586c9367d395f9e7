package api

import (
	"strings"
	"testing"
)

func TestPlansWarnOfASplitBrain(t *testing.T) {
	warns := func(text *strings.Builder) bool {
		return strings.Contains(strings.Join(strings.Fields(text.String()), " "), "could never be merged")
	}
	var text strings.Builder
	if PrintRecovery(&text, &Recovery{}); !warns(&text) {
		t.Errorf("the plan of a recovery is %q", &text)
	}
	for _, withoutMajority := range []bool{false, true} {
		var plan Failover
		plan.Metadata.Recovery = withoutMajority
		text.Reset()
		if PrintFailover(&text, &plan); warns(&text) != withoutMajority {
			t.Errorf("the plan of a failover is %q", &text)
		}
	}
}

func TestAFailoverToAMinorityWarnsOfAdvisoryLocks(t *testing.T) {
	for _, guaranteed := range []bool{false, true} {
		var text strings.Builder
		PrintFailover(&text, &Failover{Metadata: FailoverMetadata{Recovery: true, Guaranteed: guaranteed}})
		if strings.Contains(text.String(), "advisory") == guaranteed {
			t.Errorf("the plan is %q", &text)
		}
	}
}
