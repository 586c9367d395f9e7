package schema

// RoleIdentity tells a role from a later role with the same name. It is valid in this process only: it is not stored,
// and not sent to other nodes.
type RoleIdentity struct {
	origin *roleOrigin
	hash   string // the role's password hash when the identity was taken
}

// roleOrigin is allocated when a role is created or decoded, and is shared by all later versions of that role.
type roleOrigin struct {
	decoded bool   // the role came from a snapshot, which may hide any number of changes
	hash    string // its password hash in that snapshot
}

// Identity returns the role's identity.
func (r *Role) Identity() RoleIdentity { return RoleIdentity{origin: r.origin, hash: r.Hash} }

// Is reports whether r is the role that id was taken from, however that role was altered since. REQUIRES: the names are
// equal.
//
// A node that catches up by a snapshot can't see whether a role was dropped and created again. It then compares the
// password hashes, which are salted: if they are equal, the same credentials would log in as r.
func (r *Role) Is(id RoleIdentity) bool {
	return r.origin == id.origin || r.origin.decoded && r.origin.hash == id.hash
}

// Continues reports whether r still has the role that had this name in earlier.
func (r *Roles) Continues(earlier *Roles, name string) bool {
	was, existed := earlier.Role(name)
	now, exists := r.Role(name)
	return existed && exists && now.Is(was.Identity())
}
