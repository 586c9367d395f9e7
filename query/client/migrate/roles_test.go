package migrate

import (
	"slices"
	"strings"
	"testing"
)

func TestRolesGainNothingInTheMove(t *testing.T) {
	hash := func(cost string) string { return "$2a$" + cost + "$" + strings.Repeat("a", 53) }
	read := []string{"SELECT"}
	source := map[string]*role{
		"app": {hash: hash("12"), login: true, memberOf: []string{"wider"}, granted: map[string][]string{
			"data/ks/t": {"SELECT", "OWNER"}, "data/ks/other": read, "data/other": read, "mbean": read,
			"roles/wider": {"ALTER"}}},
		"costly":   {hash: hash("13"), login: true},
		"scylla":   {hash: "$6$salt$hash", login: true},
		"confined": {hash: hash("10"), login: true, restricted: true},
		"wider":    {members: []string{"app"}},
		"joined":   {granted: map[string][]string{"data/ks": read}},
	}
	target := map[string]*role{
		"wider":  {granted: map[string][]string{"data": read}},
		"joined": {members: []string{"stranger"}},
	}
	p := newRolePlan(&Options{Only: []string{"ks.t"}}, t.Logf, source, target, roleHistory{})
	if !slices.Equal(p.grants, []string{"GRANT SELECT ON TABLE ks.t TO 'app'"}) ||
		!slices.Equal(p.Skipped, []string{"joined", "wider"}) {
		t.Errorf("grants %q, skipped %q", p.grants, p.Skipped)
	}
	for name, keeps := range map[string]bool{"app": true, "costly": false, "scylla": false, "confined": false} {
		if r := p.imported[name]; (r.login && r.hash != "") != keeps {
			t.Errorf("%s: %+v", name, r)
		}
	}
}
