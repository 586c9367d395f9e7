package ddl

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file names what a statement leaves unnamed.

var notInNames = regexp.MustCompile(`\W`)

// freeName makes a name as PostgreSQL does, such as t_a_b_key, or t_a_b_key1 if that is taken.
func (s *script) freeName(t *schema.Table, columns []string, suffix string, taken func(string) bool) string {
	for n := 0; ; n++ {
		first, second, last := t.Name, strings.Join(columns, "_"), "_"+suffix
		if n > 0 {
			last += strconv.Itoa(n)
		}
		if !dialect.DeclaredNames.In(s.keyspaceOf(t)) {
			second = notInNames.ReplaceAllString(second, "_")
		}
		for len(first)+len(second)+min(len(second), 1)+len(last) > syntax.MaxName {
			if len(first) > len(second) {
				first = first[:len(first)-1]
			} else {
				second = second[:len(second)-1]
			}
		}
		first, second = strings.ToValidUTF8(first, ""), strings.ToValidUTF8(second, "")
		if second != "" {
			first += "_" + second
		}
		if !taken(first + last) {
			return first + last
		}
	}
}

// uniqueName returns the name of an unnamed unique index, or "" if the catalog chooses the same one as PostgreSQL.
// others are the indexes of a table that does not exist yet.
func (s *script) uniqueName(t *schema.Table, columns []string, suffix string, others []cql.UniqueConstraint) string {
	k, whole := s.keyspaceOf(t), t.Name+"_"+strings.Join(columns, "_")+"_"+suffix
	if !dialect.DeclaredNames.In(k) || schema.IsPlainName(whole) && len(whole) < syntax.MaxName {
		return ""
	}
	return s.freeName(t, columns, suffix, func(name string) bool {
		return isTaken(k, name) || slices.ContainsFunc(others, func(u cql.UniqueConstraint) bool { return u.Name.Name == name })
	})
}

// nameUniques names the UNIQUE constraints of a new table.
func (s *script) nameUniques(create *cql.CreateTable) {
	t := &schema.Table{Keyspace: create.Table.Keyspace, Name: create.Table.Name}
	for i, u := range create.Unique {
		var columns []string
		for _, c := range u.Columns {
			columns = append(columns, c.Name)
		}
		create.Unique[i].Name.Name = cmp.Or(u.Name.Name, s.uniqueName(t, columns, "key", create.Unique))
	}
}

// shortKeyName returns the name of an unnamed primary key, or "" if table_pkey is short enough.
func (s *script) shortKeyName(t *schema.Table) string {
	k := s.keyspaceOf(t)
	if !dialect.DeclaredNames.In(k) || len(t.Name+schema.KeyIndexSuffix) <= syntax.MaxName {
		return ""
	}
	return s.freeName(t, nil, "pkey", func(name string) bool { return isTaken(k, name) || keyNamed(k, name) != nil })
}
