package api

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/antientropy/purge"
)

func TestPrintSpaceMarksPartialSums(t *testing.T) {
	now := time.Now()
	counted := purge.NodeSpace{Address: "a", DiskBytes: 10 << 20, LiveBytes: 44 << 20, Counted: &now}
	waiting := purge.NodeSpace{Address: "b", DiskBytes: 10 << 20}
	for want, table := range map[string]purge.TableSpace{
		`k\.t +│ 30 MiB .* │ 132 MiB`:                    {Nodes: []purge.NodeSpace{counted, counted, counted}},
		`k\.t +│ 30 MiB .* │ ≥ 88 MiB .* 2 of 3 nodes`:   {Nodes: []purge.NodeSpace{counted, counted, waiting}, Partial: true},
		`(?s)≥ 20 MiB .* ≥ 88 MiB .* c +│ \?.*no answer`: {Nodes: []purge.NodeSpace{counted, counted}, Partial: true, Unreported: []string{"c"}},
	} {
		var out strings.Builder
		table.Keyspace, table.Table = "k", "t"
		PrintSpace(&out, &Space{Now: now, Tables: []purge.TableSpace{table}}, true, false)
		text := strings.ReplaceAll(out.String(), ".0 MiB", " MiB")
		if !regexp.MustCompile(want).MatchString(text) || strings.Contains(text, "≥") != table.Partial {
			t.Errorf("want %s in:\n%s", want, text)
		}
	}
}
