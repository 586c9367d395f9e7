package pgcatalog

import (
	"slices"
	"strings"
	"sync"

	"github.com/nodedb/nodedb/query/postgres/collation"
)

// collationOIDs has PostgreSQL's numbers for the collations that have fixed ones.
var collationOIDs = sync.OnceValue(func() map[string]int {
	const firstOfLocales = 15000
	oids := map[string]int{"C": cCollationOID, "POSIX": 951}
	for i, name := range slices.Concat([]string{"ucs_basic", "C.utf8"}, collation.Names()) {
		oids[name] = firstOfLocales + i
	}
	return oids
})

func collationRows(_ *reader, emit emit) {
	emit(defaultCollationOID, "default", "d", nil, nil, nil)
	for _, name := range []string{"C", "POSIX", "ucs_basic", "C.utf8"} {
		locale := choose(name == "ucs_basic", "C", name)
		emit(collationOIDs()[name], name, "c", locale, locale, nil)
	}
	for _, name := range collation.Names() {
		emit(collationOIDs()[name], name, "i", nil, nil, strings.TrimSuffix(name, "-x-icu"))
	}
}

// collationName returns the declared collation, or "".
func (a attribute) collationName() string {
	if a.column == nil {
		return ""
	}
	return a.column.Collation()
}

func (a attribute) collation() int {
	if name := a.collationName(); name != "" {
		return collationOIDs()[name]
	}
	return a.of.collation()
}
