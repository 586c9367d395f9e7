package syntax

import (
	"regexp"
	"strings"
)

// unlessExists is the one form of DO that is supported. Frameworks write it where PostgreSQL has no IF NOT EXISTS.
var unlessExists = regexp.MustCompile(`(?is)^\s*BEGIN\s+(.*);\s*EXCEPTION\s+WHEN\s+(duplicate_\w+)\s+THEN\s+NULL\s*;\s*END\s*;?\s*$`)

var duplicates = map[string]string{"duplicate_object": "42710", "duplicate_table": "42P07", "duplicate_column": "42701",
	"duplicate_schema": "42P06"}

// do reads DO as the statement in its body. That must make one change, which has no effect if it fails as a duplicate.
func (p *parser) do(d *DDL) {
	var m []string
	if p.token.kind == text {
		m = unlessExists.FindStringSubmatch(p.token.text)
	}
	if m == nil || duplicates[strings.ToLower(m[2])] == "" || strings.EqualFold(skip(m[1])[:min(2, len(skip(m[1])))], "do") {
		p.refuse(noProcedures)
	}
	body, bad := ParseDDL(m[1])
	if bad != nil || len(body.Actions) > 1 || body.Roles != nil {
		p.refuse(noProcedures)
	}
	*d = *body
	d.Body, d.Ignored = m[1], duplicates[strings.ToLower(m[2])]
	p.next()
	p.accept("language", "plpgsql")
}
