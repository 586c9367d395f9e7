package syntax

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/fault/shortcuttest"
)

// A script without semicolons keeps the spaces and comments at its end, which are no tokens.
func TestTheLastPieceIsCutAsOthersAre(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	for range 5000 {
		script := shortcuttest.Text(random, 8, "select", "begin batch", " ", "\n", "\r", "1", "'", `"`, "$$", "--", "//", "/*", "*/")
		got, next := NextPiece(script, 0)
		want, wantNext, _ := CutStatement(script, 0)
		rest, isPrefix := strings.CutPrefix(got.Text, want.Text)
		sameRefusal := (CheckComments(got.Text) == nil) == (CheckComments(want.Text) == nil)
		if got.At != want.At || next != wantNext || !isPrefix || scan(rest, 0).kind != end || !sameRefusal {
			t.Fatalf("%q: got %+v and %d, want %+v and %d", script, got, next, want, wantNext)
		}
	}
}

func TestLongNamesAreFoundAsByTheLexer(t *testing.T) {
	random, third, found := rand.New(rand.NewPCG(1, 1)), strings.Repeat("a", MaxName/3), 0
	for range 20_000 {
		name := shortcuttest.Text(random, 8, third, third, third, third, third, "é", "$", "_", " ", ".", `"`, `\x61`, "!0061", "'\n'")
		form := shortcuttest.Pick(random, "#", `"#"`, `U&"#" UESCAPE '!'`, "'#'::regclass", "nextval(E'#')", "nextval(U&'#' UESCAPE '!')")
		source := strings.Replace(form, "#", name, 1)
		RewriteReferences(source, func(r Reference) []string {
			for _, name := range r.Path {
				if len(name) <= MaxName {
					continue
				}
				found++
				if !mayHaveLongName(source) {
					t.Fatalf("the long name in %s is missed", source)
				}
			}
			return nil
		})
	}
	if found < 1000 {
		t.Errorf("only %d names were long", found)
	}
}
