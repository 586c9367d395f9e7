package kinds

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// A hint is a refusal that names the statement which makes the request succeed.
type hint struct {
	name string
	// needs is what the request requires. A table whose kind rules that out must get no statement.
	needs schema.Feature
	// prepare is a CQL statement that comes first. Tables that refuse it are left out.
	prepare string
	request func(s site, tb *table) error
	// native says that the request goes to the CQL port, so the advice is followed there.
	native bool
	// sources are parts of the messages in the code that this hint covers.
	sources []string
}

// site is where a table is, and the client that follows the advice.
type site struct {
	*database
	user *client
	// prefix replaces the table's keyspace in its full name; "": nothing does.
	prefix string
}

func (s site) nameOf(tb *table) string {
	if s.prefix == "" {
		return tb.String()
	}
	return s.prefix + "." + tb.tableName
}

// getting returns a request of a route whose path has a %s for the table. The error is the detail of its problem.
func getting(path string) func(site, *table) error {
	return func(s site, tb *table) error {
		r, err := http.NewRequest(http.MethodGet, s.Nodes[0].URL(fmt.Sprintf(path, s.nameOf(tb))), nil)
		if err != nil {
			return err
		}
		r.SetBasicAuth(superuser, passwordOf(superuser))
		_, _, err = s.user.send(r)
		if a, ok := errors.AsType[*answer](err); ok {
			var problem struct{ Detail string }
			if _, body, _ := strings.Cut(a.err.Error(), ": "); json.Unmarshal([]byte(body), &problem) == nil {
				a.err = errors.New(problem.Detail)
			}
		}
		return err
	}
}

func inNative(statement string) func(site, *table) error {
	return func(s site, tb *table) error { return s.user.cql(tb.named(statement)) }
}

var hints = []hint{
	{name: "past", needs: schema.TraitHistory, sources: []string{"%s, run ALTER TABLE %s WITH %s"},
		request: func(s site, tb *table) error {
			return s.user.sql(fmt.Sprintf("SELECT * FROM %s AS OF SYSTEM TIME '%s'", s.nameOf(tb), now()))
		}},
	{name: "undo", needs: schema.FeatureUndo, request: getting("/v1/undo/%s/changes")},
	{name: "feed", needs: schema.FeatureConsumers, request: getting("/v1/changes/%s?to=now")},
	{name: "digest", needs: schema.TraitChangeLog, request: func(s site, tb *table) error {
		return run([]string{"changes", "digest", s.host(), s.nameOf(tb)})
	}},
	{name: "wholerows", needs: schema.TraitHistory, request: getting("/v1/changes/%s?to=now&encoding=debezium")},
	{name: "shorthistory", needs: schema.TraitHistory, prepare: "ALTER TABLE {table} WITH history = '1h'",
		request: getting("/v1/changes/%s?to=now&encoding=debezium")},
	{name: "transaction", needs: schema.TraitTransactional, sources: []string{"is not transactional: run ALTER TABLE"},
		request: func(s site, tb *table) error {
			own := *s.user
			own.idle = nil // a session whose transaction has failed is closed
			return own.sql("BEGIN ISOLATION LEVEL SERIALIZABLE; SELECT * FROM " + s.nameOf(tb) + " FOR UPDATE; COMMIT")
		}},
	{name: "readandwrite", needs: schema.TraitTransactional, sources: []string{"first run ALTER TABLE"},
		request: func(s site, tb *table) error {
			own := *s.user
			own.idle = nil
			return own.sql(fmt.Sprintf("BEGIN; SELECT * FROM %s; DELETE FROM %[1]s; ROLLBACK", s.nameOf(tb)))
		}},
	{name: "cqlpast", needs: schema.TraitHistory, native: true, request: func(s site, tb *table) error {
		return s.user.cql(tb.format("SELECT * FROM {table} AS OF SYSTEM TIME '%s'", now()))
	}},
	{name: "unique", needs: schema.FeatureUniqueIndex, native: true,
		sources: []string{"A unique index requires a transactional table"},
		prepare: "ALTER TABLE {table} ADD code text", request: inNative("CREATE UNIQUE INDEX ON {table} (code)")},
	{name: "nearest", needs: schema.FeatureLocalIndex, native: true, sources: []string{"CREATE INDEX ON %s (%s) USING 'sai'"},
		prepare: `ALTER TABLE {table} ADD "Place" vector<float, 2>`,
		request: inNative(`SELECT * FROM {table} ORDER BY "Place" ANN OF [1, 1] LIMIT 1`)},
}

// advisedStatement finds the statement at the end of a message.
var advisedStatement = regexp.MustCompile(`(?:[Rr]un|:) ((?:ALTER TABLE|CREATE INDEX) .*?)(?: first)?(?: \(SQLSTATE \w+\))?\s*$`)

// TestAdviceIsTrue follows each hint on each kind of table, in a keyspace and from inside a database.
func TestAdviceIsTrue(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	d, inShop := startShop(t)
	for _, h := range hints {
		t.Run(h.name, func(t *testing.T) {
			d.createKeyspaces(t, h.name)
			must(t, inShop.sql("CREATE SCHEMA "+h.name+"s"))
			var followed atomic.Int32
			var cells errgroup.Group
			cells.SetLimit(cellsAtOnce)
			for _, s := range []site{{d, d.admin, ""}, {d, inShop, "shop." + h.name + "s"}} {
				for _, tb := range newTables(chosenFixtures(), h.name) {
					if s.prefix != "" {
						if tb.managed {
							continue
						}
						tb.keyspaceName = "shop__" + h.name + "s"
					}
					cells.Go(func() error {
						t.Run(s.nameOf(tb), func(t *testing.T) {
							did, err := h.follow(t, s, tb)
							if must(t, err); did {
								followed.Add(1)
							}
						})
						return nil
					})
				}
			}
			must(t, cells.Wait())
			if followed.Load() == 0 {
				t.Error("no table got advice")
			}
		})
	}
}

// follow creates a table, sends the request, runs the statement that the refusal names, and sends the request again.
func (h hint) follow(t *testing.T, s site, tb *table) (followed bool, _ error) {
	if err := tb.create(s.admin, tb); err != nil {
		return false, err
	}
	if err := tb.add(s.admin); err != nil {
		return false, err
	}
	if h.prepare != "" {
		if err := s.admin.cql(tb.named(h.prepare)); errors.Is(err, errRefused) {
			return false, nil
		} else if err != nil {
			return false, err
		}
	}
	err := h.request(s, tb)
	refusal, ok := errors.AsType[*answer](err)
	if !ok {
		return false, err
	}
	advice := advisedStatement.FindStringSubmatch(refusal.err.Error())
	if advice == nil {
		own, _ := tb.in(t, s.catalog(t))
		if own.Supports(h.needs) == nil && (h.needs != schema.FeatureLocalIndex || own.Series == nil) {
			return false, fmt.Errorf("the refusal names no statement: %w", err)
		}
		return false, nil
	}
	execute := s.user.sql
	if h.native {
		execute = s.user.cql
	}
	if err := execute(advice[1]); err != nil {
		return false, fmt.Errorf("%v\nThe advice fails: %w", refusal, err)
	}
	if err := h.request(s, tb); err != nil {
		return false, fmt.Errorf("%v\nAfter the advice, the request fails: %w", refusal, err)
	}
	return true, nil
}
