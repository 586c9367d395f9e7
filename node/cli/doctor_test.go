package cli

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/host/doctor"
)

func TestFindingsOfManyNodesAreGrouped(t *testing.T) {
	var findings []doctor.Finding
	for i := range 100 {
		findings = append(findings, doctor.Finding{Check: "swap", Subject: fmt.Sprint("10.0.0.", i)})
	}
	findings = append(findings, doctor.Finding{Check: "disk", Subject: "10.0.0.77"})
	for detail, lines := range map[api.Detail]int{api.Summary: 5, api.AllNodes: 202} {
		var out strings.Builder
		if printFindings(&out, findings, detail); strings.Count(out.String(), "\n") != lines {
			t.Errorf("want %d lines, got\n%s", lines, &out)
		}
	}
}
