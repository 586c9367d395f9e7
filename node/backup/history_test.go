package backup

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// history draws schema changes for one keyspace. Names come from small sets, so that they collide and return; many of the
// statements are refused, and a test ignores those.
type history struct {
	*rand.Rand
	keyspace string
	value    int // the last one used: no two are equal
}

// fieldNames are disjoint, so that a field's name tells its type.
var fieldNames = map[string][]string{"p": {"x", "y", "z", "w"}, "q": {"a", "b", "e"}}

func (h *history) pick(list ...string) string { return list[h.IntN(len(list))] }

func (h *history) createType(name string) string {
	var fields []string
	for _, i := range h.Perm(3)[:1+h.IntN(2)] {
		kind := h.pick("int", "int", "int", "text")
		if name == "p" && h.IntN(4) == 0 {
			kind = "frozen<q>"
		}
		fields = append(fields, fieldNames[name][i]+" "+kind)
	}
	return fmt.Sprintf("CREATE TYPE %s.%s (%s)", h.keyspace, name, strings.Join(fields, ", "))
}

func (h *history) columnType() string {
	return h.pick("int", "text", "json", "p", "p", "q", "frozen<p>", "list<frozen<p>>", "map<int, frozen<q>>", "tuple<int, frozen<p>>")
}

func (h *history) createTable(name string) string {
	return fmt.Sprintf("CREATE TABLE %s.%s (k %s, c %s, u %s, v %s, PRIMARY KEY (k, c))", h.keyspace, name,
		h.pick("int", "int", "int", "frozen<q>"), h.pick("int", "frozen<p>"), h.columnType(), h.columnType())
}

func (h *history) begin() []string {
	return []string{
		"CREATE KEYSPACE " + h.keyspace + " WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
		h.createType("q"), h.createType("p"), h.createTable("t"), h.createTable("s"),
	}
}

func (h *history) literal(t *types.Type) string {
	h.value++
	var parts []string
	for i, inner := range t.Elems {
		parts = append(parts, h.literal(inner))
		if t.Kind == types.UDT {
			parts[i] = t.Fields[i] + ": " + parts[i]
		}
	}
	switch t.Kind {
	case types.UDT:
		return "{" + strings.Join(parts, ", ") + "}"
	case types.Map:
		return "{" + strings.Join(parts, ": ") + "}"
	case types.List:
		return "[" + parts[0] + "]"
	case types.Tuple:
		return "(" + strings.Join(parts, ", ") + ")"
	case types.Varchar:
		return fmt.Sprintf("'a text that is longer than a digest: %d'", h.value)
	case types.JSON:
		return fmt.Sprintf(`'{"n": %d}'`, h.value)
	case types.Duration:
		return fmt.Sprintf("%ds", h.value)
	}
	return fmt.Sprint(h.value)
}

func (h *history) insert(t *schema.Table) string {
	var names, values []string
	for _, c := range t.Columns {
		names, values = append(names, c.Name), append(values, h.literal(c.Type))
	}
	return fmt.Sprintf("INSERT INTO %s.%s (%s) VALUES (%s)", t.Keyspace, t.Name, strings.Join(names, ", "), strings.Join(values, ", "))
}

// next draws one change, or a few that only succeed together.
func (h *history) next(catalog *schema.Catalog) []string {
	k := catalog.Keyspaces[h.keyspace]
	name, udt := h.pick("t", "s"), h.pick("p", "p", "q")
	t := k.Tables.Get(name)
	if t == nil {
		return []string{h.createType("q"), h.createType("p"), h.createTable(name)}
	}
	column, field, other := t.Columns[h.IntN(len(t.Columns))], h.pick(fieldNames[udt]...), h.pick(fieldNames[udt]...)
	key, clustering, initial := t.PartitionKey[0], t.Clustering[0], "null"
	if k.Types[udt] != nil {
		initial = h.literal(k.Types[udt])
	}
	all := []string{
		"ALTER TYPE $udt RENAME " + field + " TO " + other,
		"ALTER TYPE $udt RENAME " + other + " TO " + field,
		"ALTER TYPE $udt RENAME " + field + " TO " + other + " AND " + other + " TO " + field,
		"ALTER TYPE $udt ADD " + field + " " + h.pick("int", "text", "frozen<q>"),
		"ALTER TYPE $udt ADD " + field + " " + h.pick("list<int>", "duration"),
		"ALTER TABLE $t ADD " + h.pick("u", "v", "n") + " " + h.columnType() + h.pick("", "", " STATIC"),
		"ALTER TABLE $t DROP $c",
		"ALTER TABLE $t DROP $c; ALTER TABLE $t ADD $c " + h.pick(column.Type.String(), h.columnType()),
		"ALTER TABLE $t RENAME $c TO " + h.pick("k", "c", "d"),
		"ALTER TABLE $t ALTER $c MASKED WITH mask_replace(" + h.literal(column.Type) + ")",
		"ALTER TABLE $t ALTER $c MASKED WITH " + h.pick("DEFAULT", "mask_inner((int)null, 1)"),
		"ALTER TABLE $t ALTER $c CHECK " + h.pick("$c > 0", "LENGTH() > 1", "NOT NULL"),
		"CREATE INDEX " + h.pick("i", "j") + " ON $t ($c)",
		"DROP INDEX $ks." + h.pick("i", "j"),
		fmt.Sprintf("CREATE MATERIALIZED VIEW $ks.m AS SELECT * FROM $t WHERE %s IS NOT NULL AND %s %s %s PRIMARY KEY (%[1]s, %[2]s)",
			key.Name, clustering.Name, h.pick("=", "<"), h.literal(clustering.Type)),
		"DROP MATERIALIZED VIEW $ks.m",
		"CREATE OR REPLACE FUNCTION $ks.f(s " + udt + ", n int) CALLED ON NULL INPUT RETURNS " + udt + " LANGUAGE javascript AS 'return " + h.pick("s", "null") + "'; " +
			"CREATE OR REPLACE AGGREGATE $ks.g(int) SFUNC f STYPE " + udt + " INITCOND " + initial,
		"DROP AGGREGATE $ks.g; DROP FUNCTION $ks.f",
		"DROP TABLE $t",
		"DROP TABLE $t; " + h.createTable(name),
	}
	if h.IntN(25) == 0 {
		all = []string{"DROP MATERIALIZED VIEW $ks.m; DROP AGGREGATE $ks.g; DROP FUNCTION $ks.f; DROP TABLE $ks.t; DROP TABLE $ks.s; DROP TYPE $ks.p; " + h.createType("p")}
	}
	names := strings.NewReplacer("$udt", h.keyspace+"."+udt, "$t", h.keyspace+"."+name, "$c", column.Name, "$ks", h.keyspace)
	return strings.Split(names.Replace(h.pick(all...)), "; ")
}

// describe is the schema of a keyspace, without what the notes of a restore say was left out.
func describe(k *schema.Keyspace, notes []string) (list []string) {
	add := func(name, create string) {
		if !slices.ContainsFunc(notes, func(note string) bool { return strings.Contains(note, k.Name+"."+name+" is skipped") }) {
			list = append(list, create)
		}
	}
	for _, name := range k.TypesInOrder() {
		add(name, k.CreateType(name))
	}
	for _, f := range k.Functions {
		add(f.Signature(), f.Create(k))
	}
	for _, t := range tablesOf(k) {
		add(t.Name, t.Create(false))
		for _, x := range t.Indexes {
			add(x.Name, x.Create(t))
		}
		for _, v := range t.Views {
			add(v.Name, v.Of(t).Create(false))
		}
	}
	return list
}

func tablesOf(k *schema.Keyspace) (list []*schema.Table) {
	for _, name := range k.Tables.Names() {
		list = append(list, k.Tables.Get(name))
	}
	return list
}

// Whatever a schema went through, a restore into an empty cluster makes it again, also one that is cut off and repeated.
func TestAnySchemaIsRestored(t *testing.T) {
	testscale.Require(t, testscale.CI)
	for seed := range testscale.Count[uint64](500, 500, 50_000) {
		h, catalog := &history{Rand: rand.New(rand.NewPCG(seed, 0)), keyspace: "ks"}, schema.Empty()
		var script []string
		for step, statements := 0, h.begin(); step < 30; step, statements = step+1, h.next(catalog) {
			for _, statement := range statements {
				if next, err := dryRun(catalog, statement); err == nil {
					catalog, script = next, append(script, statement)
				}
			}
		}
		if err := restoreSchema(catalog, h.Rand); err != nil {
			t.Fatalf("seed %d: %v\nafter\n%s", seed, err, strings.Join(script, ";\n"))
		}
	}
}

func restoreSchema(catalog *schema.Catalog, random *rand.Rand) error {
	backup, err := schema.DecodeCatalog(catalog.Append(nil))
	if err != nil || backup.Keyspaces["ks"].Tables.Len() == 0 {
		return err
	}
	r := request{id: "id", backup: backup, tables: tablesOf(backup.Keyspaces["ks"]), live: schema.Empty()}
	r.live.Epoch = backup.Epoch // so that dryRun gives other IDs than the backup has
	var notes []string
	for _, cutOff := range []bool{true, false} {
		planned, err := planRestore(r)
		if err != nil {
			return err
		}
		notes = append(notes, planned.notes...)
		statements := slices.Concat(planned.before, planned.after)
		if cutOff {
			done := random.IntN(len(statements))
			r.merge = done > len(statements)-len(r.tables)
			statements = statements[:done]
		}
		for _, statement := range statements {
			if r.live, err = dryRun(r.live, statement); err != nil {
				return err
			}
		}
	}
	for _, note := range notes {
		if !strings.Contains(strings.ToLower(note), "duration") { // no statement makes an index or a view's key of one
			return fmt.Errorf("unexpected note: %s", note)
		}
	}
	want, got := describe(catalog.Keyspaces["ks"], notes), describe(r.live.Keyspaces["ks"], notes)
	if !slices.Equal(got, want) {
		return fmt.Errorf("restored\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
	return nil
}
