// Package initscripts runs a folder's CQL files once, when a new cluster starts. Start reading at Scripts.
package initscripts

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/query"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/textfile"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

const (
	// keyPending is set, in the system key space, until all scripts have run. keyDone and a file's name is the key of
	// how many of the file's statements have run.
	keyPending = "node/init_scripts"
	keyDone    = "node/init_scripts/"

	// replicaWait is how long a statement waits for the other seed nodes, which may still be starting.
	replicaWait = 2 * time.Minute
	retryEvery  = 200 * time.Millisecond
)

// Scripts are the files *.cql of a folder, in the order of their names.
//
// Invariants:
//
//  1. Only the node on which Schedule was called runs them, and only until they have all succeeded once.
//  2. A statement that has succeeded is not repeated, unless the node stops between the statement and its record.
//     So a start that failed on a statement continues there once the file is corrected.
type Scripts struct {
	Dir    string // "": there are none
	Store  storeapi.System
	Logger *slog.Logger
}

// Schedule records that this node has to run the scripts. It is called on one node of a new cluster.
func (s Scripts) Schedule() error {
	if s.Dir == "" {
		return nil
	}
	return s.Store.PutSystem(storeapi.Pair{Key: keyPending, Value: []byte{1}})
}

// Run runs what is left of the scripts, with a superuser's rights and at QUORUM.
func (s Scripts) Run(ctx context.Context, engine *query.Engine) error {
	if pending, err := s.Store.GetSystem(keyPending); err != nil || pending == nil {
		return err
	}
	files, err := os.ReadDir(s.Dir)
	if s.Dir != "" && err != nil {
		return fmt.Errorf("init_scripts: %w", err)
	}
	for _, f := range files {
		switch name := f.Name(); {
		case strings.HasPrefix(name, "."): // Kubernetes keeps a volume's versions under such names
		case !strings.EqualFold(filepath.Ext(name), ".cql"):
			s.Logger.Warn("init_scripts: skipping a file whose name does not end in .cql", "file", name)
		default:
			if err := s.runFile(ctx, engine, name); err != nil {
				return fmt.Errorf("init_scripts: %s: %w", filepath.Join(s.Dir, name), err)
			}
		}
	}
	return s.Store.PutSystem(storeapi.Pair{Key: keyPending})
}

func (s Scripts) runFile(ctx context.Context, engine *query.Engine, name string) error {
	statements, err := readStatements(filepath.Join(s.Dir, name))
	if err != nil {
		return err
	}
	record, err := s.Store.GetSystem(keyDone + name)
	if err != nil {
		return err
	}
	done, _ := strconv.Atoi(string(record)) // 0 without a record
	s.Logger.Info("running an init script", "file", name, "statements", len(statements), "done_before", done)
	session := &query.Session{Internal: true}
	for i, statement := range statements {
		if i < done && !isUse(statement.Text) {
			continue
		}
		if err := execute(ctx, engine, session, statement.Text); err != nil {
			return fmt.Errorf("line %d: %w. Correct the statement and start again: the script continues there", statement.Pos.Line, err)
		}
		if err := s.Store.PutSystem(storeapi.Pair{Key: keyDone + name, Value: []byte(strconv.Itoa(max(done, i+1)))}); err != nil {
			return err
		}
	}
	return nil
}

// readStatements reads UTF-8, or UTF-16 with a byte order mark. The last statement needs no semicolon.
func readStatements(path string) ([]cql.Piece, error) {
	text, err := textfile.Read(path)
	if err != nil {
		return nil, err
	}
	if !utf8.Valid(text) {
		return nil, errors.New("the file is not UTF-8: save it in that encoding")
	}
	script := cql.Split(string(text))
	switch script.Open {
	case "":
		return script.Statements, nil
	case "statement":
		return append(script.Statements, script.Rest), nil
	}
	return nil, fmt.Errorf("line %d: the file ends inside a %s", script.Rest.Pos.Line, script.Open)
}

func isUse(text string) bool {
	parsed, err := cql.Parse(text)
	if err != nil {
		return false
	}
	_, is := parsed.Statement.(*cql.Use)
	return is
}

// execute repeats a statement while replicas are unavailable; such a statement has changed nothing.
func execute(ctx context.Context, engine *query.Engine, session *query.Session, text string) error {
	for end := time.Now().Add(replicaWait); ; {
		_, err := engine.Query(ctx, session, text, &query.Params{Level: consistency.Quorum, Timestamp: query.NoTimestamp})
		refusal, ok := errors.AsType[*wire.Error](err)
		if !ok || refusal.Code != wire.CodeUnavailable || time.Now().After(end) || clock.Sleep(ctx, retryEvery) != nil {
			return err
		}
	}
}
