package structure

import (
	"go/ast"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"testing"
)

var (
	// versionOperand matches the names under which the cluster version is passed around.
	versionOperand = regexp.MustCompile(`(\.[vV]ersion|[cC]lusterVersion|[pP]rotocolVersion)(\(\))?\)?$`)
	// otherVersion matches the versions of the CQL protocol.
	otherVersion = regexp.MustCompile(`^wire\.\w+$`)
)

var mayCompareVersions = []string{
	// These implement the cluster version.
	"gossip/metalog/apply.go", "gossip/metalog/version.go", "gossip/metalog/hold.go", "gossip/metalog/older.go",
	"gossip/rpc/gate.go",
	// These compare the version of a codec.
	"gossip/metalog/entry.go", "gossip/metalog/state.go", "node/backup/digest.go", "query/wire",
	"vnodes/disk/tablespace/attach.go", "vnodes/schema/change.go", "vnodes/schema/missing.go",
}

func TestGatesAreFeatures(t *testing.T) {
	all, set := load(t)
	isBare := func(x, y ast.Expr) bool {
		return versionOperand.MatchString(types.ExprString(x)) && !otherVersion.MatchString(types.ExprString(y))
	}
	orders := []token.Token{token.LSS, token.LEQ, token.GTR, token.GEQ}
	for _, s := range all {
		if s.test || slices.ContainsFunc(mayCompareVersions, func(path string) bool { return isIn(s.path, path) }) {
			continue
		}
		for n := range ast.Preorder(s.file) {
			if e, ok := n.(*ast.BinaryExpr); ok && slices.Contains(orders, e.Op) && (isBare(e.X, e.Y) || isBare(e.Y, e.X)) {
				t.Errorf("%s: %s: gate by a feature of vnodes/base/feature, or list a codec in mayCompareVersions",
					set.Position(e.Pos()), types.ExprString(e))
			}
		}
	}
}
