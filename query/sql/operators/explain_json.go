package operators

import (
	"encoding/json"
	"regexp"
	"strings"

	"github.com/nodedb/nodedb/query/sql/eval"
)

// planNode is an operator in EXPLAIN (FORMAT JSON). The members that PostgreSQL has too have its names.
type planNode struct {
	Type        string      `json:"Node Type"`
	Description string      `json:"Description"`
	Rows        json.Number `json:"Actual Rows,omitempty"`
	Time        json.Number `json:"Actual Total Time,omitempty"`
	Plans       []*planNode `json:"Plans,omitempty"`
}

var measures = regexp.MustCompile(` \[(\d+) rows, (\d+\.\d) ms\]$`)

// ExplainJSON turns the lines of Explain into a tree. The lines after the tree become its notes.
func ExplainJSON(lines []string) string {
	var out struct {
		Plan  *planNode `json:"Plan"`
		Notes []string  `json:"Notes,omitempty"`
	}
	var path []*planNode
	for _, line := range lines {
		n := &planNode{Description: strings.TrimLeft(line, " ")}
		depth := (len(line) - len(n.Description)) / 2
		if m := measures.FindStringSubmatch(line); m != nil {
			n.Description, n.Rows, n.Time = strings.TrimSuffix(n.Description, m[0]), json.Number(m[1]), json.Number(m[2])
		}
		switch n.Type, _, _ = strings.Cut(n.Description, " "); {
		case out.Plan == nil:
			out.Plan = n
		case depth == 0:
			out.Notes = append(out.Notes, line)
		default:
			path[depth-1].Plans = append(path[depth-1].Plans, n)
		}
		path = append(path[:depth], n)
	}
	return string(eval.Must(json.MarshalIndent([]any{out}, "", "  ")))
}
