package plan

// Resolve returns the keyspace of a table or view that is named without one: the session's keyspace, unless that has
// none of the name and another keyspace on the search path has.
func (s *Schema) Resolve(keyspace, name string) string {
	if s.Settings == nil || len(s.Settings.Path) < 2 || s.hasRelation(keyspace, name) {
		return keyspace
	}
	for _, other := range s.Settings.Path {
		if s.hasRelation(other, name) {
			return other
		}
	}
	return keyspace
}

func (s *Schema) hasRelation(keyspace, name string) bool {
	k, ok := s.Keyspace(keyspace)
	return ok && (k.Tables[name] != nil || k.View(name) != nil || k.SQLViews[name] != "")
}
