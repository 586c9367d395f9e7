package plan

// Resolve returns the keyspace of a table or view that is named without one: the session's keyspace, unless that has
// none of the name and another keyspace on the search path has.
func (s *Schema) Resolve(keyspace, name string) string {
	return s.firstOnPath(keyspace, name, s.hasRelation)
}

// ResolveIndex is Resolve for the name of an index.
func (s *Schema) ResolveIndex(keyspace, name string) string {
	return s.firstOnPath(keyspace, name, s.hasIndex)
}

func (s *Schema) firstOnPath(keyspace, name string, has func(keyspace, name string) bool) string {
	if s.Settings == nil || len(s.Settings.Path) < 2 || has(keyspace, name) {
		return keyspace
	}
	for _, other := range s.Settings.Path {
		if has(other, name) {
			return other
		}
	}
	return keyspace
}

func (s *Schema) hasRelation(keyspace, name string) bool {
	k, ok := s.Keyspace(keyspace)
	return ok && (k.Tables.Get(name) != nil || k.View(name) != nil || k.SQLViews[name] != "")
}

func (s *Schema) hasIndex(keyspace, name string) bool {
	k, ok := s.Keyspace(keyspace)
	if !ok {
		return false
	}
	_, x := k.Index(name)
	return x != nil
}
