package sql

import (
	"regexp"

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/syntax"
)

var textSearchName = regexp.MustCompile(`^(\w*to_)?ts(vector|query)$|^(@@|regconfig|setweight|ts_(rank|rank_cd|headline))$`)

// LackingFeature returns the error for a type, function or operator of PostgreSQL whose whole feature nodedb lacks, or "".
func LackingFeature(name string) string {
	switch {
	case textSearchName.MatchString(name):
		return syntax.NoTextSearch
	case name == "pg_notify":
		return syntax.NoNotifications
	}
	return ""
}

// refuseLacking is called for a name that was not found.
func refuseLacking(name string) {
	if message := LackingFeature(name); message != "" {
		eval.FailAs(sqlstate.FeatureNotSupported, "%s", message)
	}
}
