package syntax

import "testing"

func TestCommentsThatHideText(t *testing.T) {
	for script, refused := range map[string]bool{
		"DELETE FROM t WHERE v < 9 // 2 AND k = 1":     true,
		"DELETE FROM t WHERE v < 9 // 2 AND k = 1;":    true,
		"DELETE FROM t WHERE v < 9 /**/ //2\n; SELECT": true,
		"DELETE FROM t -- one\rWHERE k = 1;":           true,
		"SELECT 1 /* a /* b */ + 1 -- */":              true,
		"/* a /* b */ DELETE FROM t; -- c */":          true,
		"; /* a /* b */ DELETE FROM t -- c */":         true,
		"SELECT 1 /* /* */ ' */ + f(' */ --')":         true,
		"/* a /* b */ DELETE FROM t; */ SELECT 1":      false,
		"-- /* a /* b */\nSELECT 1":                    false,
		"SELECT 1 /* a /* b */ c */ + 1":               false,
		"// before\nSELECT 1; // after":                false,
		"SELECT '//', $$//$$ /* // */ -- //\r\n, 1;":   false,
	} {
		piece, _ := NextPiece(script, 0)
		if bad := CheckComments(piece.Text); (bad != nil) != refused {
			t.Errorf("%q: got %v", script, bad)
		}
	}
}

func TestAStatementInsideACommentKeepsItsStart(t *testing.T) {
	const script = "SELECT 1; /* a /* b */ DELETE FROM t; -- c */"
	_, next := NextPiece(script, 0)
	piece, _, _ := CutStatement(script, StatementStart(script, next)) // as the shell does
	if CheckComments(piece.Text) == nil {
		t.Errorf("%q would run", piece.Text)
	}
}
