package oracle

import (
	"path"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/sql"
)

// What the files of the areas register in their init functions.
var (
	ownNames         = map[string]bool{}
	excuses          = map[string]string{}
	approximateNames = map[string]bool{}
	arguments        = map[argumentOf]generator{}
	templates        = map[string][]string{}
)

type argumentOf struct {
	function string
	position int
}

// own lists functions that PostgreSQL doesn't have.
func own(names ...string) {
	for _, name := range names {
		ownNames[name] = true
	}
}

// excuse lists functions whose results can't be compared. A name may contain *.
func excuse(reason string, names ...string) {
	for _, name := range names {
		excuses[name] = reason
	}
}

func isExcused(name string) bool {
	for pattern := range excuses {
		if matches, err := path.Match(pattern, name); matches && err == nil {
			return true
		}
	}
	return false
}

// approximate lists functions whose float results may differ within tolerance.
func approximate(names ...string) {
	for _, name := range names {
		approximateNames[name] = true
	}
}

// argument sets the generator of one argument. The function is a name, or a signature such as "round(numeric,int4)".
func argument(function string, position int, g generator) {
	arguments[argumentOf{function, position}] = g
}

// template replaces the signatures of a name by expressions, or by statements that start with SELECT or SET. In them,
// {kind} is a literal drawn from values[kind], and {kind:raw} is the same without quotes.
func template(name string, texts ...string) { templates[name] = append(templates[name], texts...) }

// signature is one way to call a function, an operator or a cast.
type signature struct {
	kind  string // function, set, aggregate, ordered, window, operator, cast or template
	name  string // of a cast, the target type; of a template, the function
	label string // the row in the table of counts
	args  []string
	text  string // of a template
}

// catalogQuery lists PostgreSQL's signatures. Every type is also cast from and to text.
const catalogQuery = `
SELECT CASE WHEN prokind = 'w' THEN 'window' WHEN aggkind = 'n' THEN 'aggregate' WHEN aggkind = 'o' THEN 'ordered'
            WHEN proretset THEN 'set' ELSE 'function' END || ' ' || proname || ' ' ||
       array_to_string(ARRAY(SELECT CASE WHEN provariadic <> 0 AND n = pronargs
                                         THEN (SELECT typname FROM pg_type WHERE oid = provariadic) || '...' ELSE typname END
                             FROM unnest(proargtypes::oid[]) WITH ORDINALITY a(id, n) JOIN pg_type t ON t.oid = id ORDER BY n), ' ')
FROM pg_proc p LEFT JOIN pg_aggregate ON aggfnoid = p.oid WHERE pronamespace = 11 AND aggkind IS DISTINCT FROM 'h'
UNION SELECT concat_ws(' ', 'operator', oprname, l.typname, r.typname)
FROM pg_operator LEFT JOIN pg_type l ON l.oid = oprleft JOIN pg_type r ON r.oid = oprright
UNION SELECT concat_ws(' ', 'cast', t.typname, s.typname)
FROM pg_cast JOIN pg_type s ON s.oid = castsource JOIN pg_type t ON t.oid = casttarget WHERE s.oid <> t.oid
UNION SELECT 'cast text ' || typname FROM pg_type
UNION SELECT 'cast ' || typname || ' text' FROM pg_type`

// undrawnOperators exist for PostgreSQL's index methods and full-text search, or are spelled LIKE by users.
var undrawnOperators = strings.Fields("~<~ ~<=~ ~>~ ~>=~ @@ ~~ ~~* !~~ !~~*")

// signatureGroups returns what to draw, by the name of the file that records it.
func signatureGroups(postgres *session) map[string][]signature {
	results, err := postgres.conn.Exec(postgres.t.Context(), catalogQuery+" ORDER BY 1").ReadAll()
	check(postgres.t, err)
	groups, names := map[string][]signature{}, sql.FunctionNames()
	for _, row := range results[0].Rows {
		words := strings.Fields(string(row[0]))
		s := signature{kind: words[0], name: words[1], label: words[1], args: words[2:]}
		group, area := s.name, areaOf(s.args...)
		switch {
		case s.kind == "cast":
			area = areaOf(s.name, s.args[0])
			if group, s.label = "casts-"+area, "::"+s.name+" ("+area+")"; strings.HasPrefix(s.name, "any") ||
				strings.HasPrefix(s.args[0], "any") {
				continue
			}
		case s.kind == "operator":
			if group, s.label = "operators-"+area, s.name+" ("+area+")"; slices.Contains(undrawnOperators, s.name) {
				continue
			}
		case ownNames[s.name]:
			postgres.t.Errorf("%s is listed as nodedb's own, but PostgreSQL has it", s.name)
		case !slices.Contains(names, s.name) || isExcused(s.name) || templates[s.name] != nil:
			continue
		}
		if area != "" {
			groups[group] = append(groups[group], s)
		}
	}
	for name, texts := range templates {
		for _, text := range texts {
			groups[name] = append(groups[name], signature{kind: "template", name: name, label: name, text: text})
		}
	}
	return groups
}

// areas lists the types that are drawn. A signature belongs to the last area of which it has a type.
var areas = []struct{ name, types string }{
	{"numbers", "bool int2 int4 int8 numeric float4 float8"},
	{"text", "text bytea uuid any anyelement anynonarray anycompatible"},
	{"time", "date time timestamp timestamptz interval"},
	{"arrays", "anyarray anycompatiblearray _text _int4 _float8"},
	{"json", "json jsonb"},
}

// areaOf returns "" if one of the types isn't drawn.
func areaOf(types ...string) string {
	last := 0
	for _, t := range types {
		i := slices.IndexFunc(areas, func(a struct{ name, types string }) bool {
			return slices.Contains(strings.Fields(a.types), strings.TrimSuffix(t, "..."))
		})
		if i < 0 {
			return ""
		}
		last = max(last, i)
	}
	return areas[last].name
}
