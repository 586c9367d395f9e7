package kinds

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	urfave "github.com/urfave/cli/v2"
)

// This file finds the advice in the product's messages, so that new advice needs a test or a reason.

// messages returns the texts in the product's code by their files. A sum of strings is one text, with %v for each
// operand that is no literal.
func messages(t *testing.T) map[string][]string {
	const root = "../../.."
	found := map[string][]string{}
	must(t, filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && path != root &&
			(entry.Name()[0] == '.' || slices.Contains([]string{"harness", "bench", "demo", "testdata"}, entry.Name())):
			return filepath.SkipDir
		case !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go"):
			return nil
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		var visit func(ast.Node) bool
		visit = func(n ast.Node) bool {
			e, ok := n.(ast.Expr)
			if !ok {
				return true
			}
			text, others := textOf(e)
			if len(others) == 1 && others[0] == e {
				return true
			}
			found[path] = append(found[path], text)
			for _, other := range others {
				ast.Inspect(other, visit)
			}
			return false
		}
		ast.Inspect(file, visit)
		return nil
	}))
	return found
}

// textOf returns the text of a sum, and its operands that are no strings.
func textOf(e ast.Expr) (text string, others []ast.Expr) {
	switch e := e.(type) {
	case *ast.BasicLit:
		if text, err := strconv.Unquote(e.Value); err == nil {
			return text, nil
		}
	case *ast.BinaryExpr:
		if e.Op == token.ADD {
			left, inLeft := textOf(e.X)
			right, inRight := textOf(e.Y)
			return left + right, append(inLeft, inRight...)
		}
	}
	return "%v", []ast.Expr{e}
}

// namesStatement matches advice that has a whole statement about a table, which a user can paste.
var namesStatement = regexp.MustCompile(`(?:[Rr]un:?|[Uu]se|with) (?:ALTER TABLE|DROP TABLE|TRUNCATE|CREATE (?:UNIQUE )?INDEX ON) %|^CREATE INDEX ON %s`)

// unfollowed are the messages that match namesStatement and that no hint follows, by their reasons.
var unfollowed = map[string][]string{
	"it is about a source cluster of nodedb import, and no request waits for it": {
		"skipped the option %s: set it after the import", "For the source's, run ALTER TABLE",
		"the source has dropped the table", "the source has dropped the column",
	},
	"it requires a backup of an earlier release": {"To begin a change log, run ALTER TABLE"},
	"it requires an interrupted statement":       {"is read-only while ADD PRIMARY KEY copies its rows"},
	"it is about one kind of table":              {"has transactional_mode = 'off', which rules out"},

	"TestAGeneratedKeyReplacesNoRow follows it":                   {"ADVANCE SEQUENCES, and insert again"},
	"TestOnlySuperusersReadWhatWasLoggedForRecovery follows it":   {"which serves point-in-time recovery"},
	"TestUndropNamesTheForeignKeysThatACascadeDropped follows it": {"no longer has its foreign key"},
}

// namesCommand matches advice that names a command, and the words of the command line that follow.
var namesCommand = regexp.MustCompile(`\b(?:[Rr]un:?|[Ss]ee|[Uu]se|next:) nodedb ([a-z][\w =%\[\]-]*)`)

func TestAllAdviceIsCovered(t *testing.T) {
	known := slices.Concat(slices.Collect(maps.Values(unfollowed))...)
	for _, h := range hints {
		known = append(known, h.sources...)
	}
	commands, used := allCommands(), map[string]bool{}
	for file, texts := range messages(t) {
		for _, text := range texts {
			if namesStatement.MatchString(text) {
				if i := slices.IndexFunc(known, func(part string) bool { return strings.Contains(text, part) }); i >= 0 {
					used[known[i]] = true
				} else {
					t.Errorf("%s: %q names a statement: add it to hints, or to unfollowed", file, text)
				}
			}
			for _, line := range namesCommand.FindAllStringSubmatch(text, -1) {
				if unknown := unknownWord(commands, strings.Fields(line[1])); unknown != "" {
					t.Errorf("%s: %q names %s, which does not exist", file, text, unknown)
				}
			}
		}
	}
	for _, part := range known {
		if !used[part] {
			t.Errorf("no advice contains %q", part)
		}
	}
}

// unknownWord returns the command or flag in a command line that doesn't exist, or "".
func unknownWord(commands map[string]*urfave.Command, words []string) string {
	name := commandOf(commands, words)
	if name == "" {
		name = commandOf(commands, append([]string{"nodetool"}, words...))
	}
	if name == "" || name == "nodetool" && words[0] != name {
		return "nodedb " + words[0]
	}
	for _, word := range words {
		flag, isFlag := strings.CutPrefix(word, "--")
		flag, _, _ = strings.Cut(flag, "=")
		has := func(f urfave.Flag) bool { return slices.Contains(f.Names(), flag) }
		if isFlag && flag != "help" && !strings.Contains(flag, "%") && !slices.ContainsFunc(commands[name].Flags, has) {
			return "nodedb " + name + " " + word
		}
	}
	return ""
}
