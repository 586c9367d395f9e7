package schema

import (
	"maps"
	"slices"
	"strings"
	"sync"
)

// Permissions are a set of what may be done with a resource. Only append to this list: it is stored.
type Permissions uint32

// The permissions, in Cassandra's order.
const (
	MayCreate Permissions = 1 << iota
	MayAlter
	MayDrop
	MaySelect
	MayModify
	MayAuthorize
	MayDescribe
	MayExecute
	MayUnmask
	MaySelectMasked

	// These are granted only in databases.

	MayInsert
	MayUpdate
	MayDelete
	MayTruncate
	MayReference
	MayUse
	MayConnect
	MayCreateTemporary
	Owns
)

// These permissions follow from others, and are never stored.
const (
	// HasModify says that MODIFY itself was granted. INSERT, UPDATE and DELETE together give only MayModify.
	HasModify Permissions = 1 << (31 - iota)
	// HasAlter says that ALTER was granted, and has not come with an ownership.
	HasAlter
	// IsMember is what a role has on the RoleResource of itself and of its roles.
	IsMember
)

// PermissionNames are the permissions' words, in their order.
var PermissionNames = []string{
	"CREATE", "ALTER", "DROP", "SELECT", "MODIFY", "AUTHORIZE", "DESCRIBE", "EXECUTE", "UNMASK", "SELECT_MASKED",
	"INSERT", "UPDATE", "DELETE", "TRUNCATE", "REFERENCES", "USAGE", "CONNECT", "TEMPORARY", "OWNER",
}

// Names lists the permissions of a set.
func (p Permissions) Names() (names []string) {
	for i, name := range PermissionNames {
		if p&(1<<i) != 0 {
			names = append(names, name)
		}
	}
	return names
}

// Resource is what permissions are for, and behind it what it is part of: who may do something with that may do it with this, too. The names are Cassandra's:
//
//	data, data/KEYSPACE, data/KEYSPACE/*, data/KEYSPACE/TABLE    functions, functions/KEYSPACE    roles, roles/ROLE
type Resource []string

// TableResource is a table's.
func TableResource(keyspace, table string) Resource {
	return objectResource(keyspace, escapeInResource(table))
}

// objectResource is that of something in a keyspace, whose name is escaped.
func objectResource(keyspace, name string) Resource {
	return append(Resource{"data/" + keyspace + "/" + name}, TablesResource(keyspace)...)
}

// TablesResource is that of all tables of a keyspace.
func TablesResource(keyspace string) Resource {
	return append(Resource{"data/" + keyspace + "/*"}, KeyspaceResource(keyspace)...)
}

// KeyspaceResource is a keyspace's; "": that of all.
func KeyspaceResource(keyspace string) Resource { return below("data", keyspace) }

// FunctionsResource is that of a keyspace's functions; "": that of all.
func FunctionsResource(keyspace string) Resource { return below("functions", keyspace) }

// RoleResource is a role's; "": that of all.
func RoleResource(role string) Resource { return below("roles", role) }

func below(root, name string) Resource {
	if name == "" {
		return Resource{root}
	}
	return Resource{root + "/" + name, root}
}

// Keyspace returns the keyspace of a resource below "data", and "" for any other resource.
func (r Resource) Keyspace() string {
	if len(r) < 2 || r[len(r)-1] != "data" {
		return ""
	}
	return r[len(r)-2][len("data/"):]
}

// String is the resource as errors and LIST PERMISSIONS show it.
func (r Resource) String() string { return ResourceText(r[0]) }

// ResourceText shows a resource's name to people.
func ResourceText(name string) string {
	root, rest, some := strings.Cut(name, "/")
	if !some {
		return map[string]string{"data": "<all keyspaces>", "functions": "<all functions>", "roles": "<all roles>"}[root]
	}
	if keyspace, signature, one := strings.Cut(rest, "/"); one && root == "functions" {
		return "<function " + keyspace + "." + signature + ">"
	}
	if root != "data" {
		return map[string]string{"functions": "<all functions in ", "roles": "<role "}[root] + rest + ">"
	}
	keyspace, table, some := strings.Cut(rest, "/")
	switch {
	case !some:
		return "<keyspace " + keyspace + ">"
	case table == "*":
		return "<all tables in " + keyspace + ">"
	}
	return objectText(keyspace, table)
}

// Applicable are the permissions that there are for a resource.
func (r Resource) Applicable() Permissions {
	const data = MayAlter | MayDrop | MaySelect | MayModify | MayAuthorize | MayUnmask | MaySelectMasked
	root, _, one := strings.Cut(r[0], "/")
	switch {
	case root == "functions" && len(r) == 3:
		return MayAlter | MayDrop | MayAuthorize | MayExecute
	case root == "functions":
		return MayCreate | MayAlter | MayDrop | MayAuthorize | MayExecute
	case root == "roles" && one:
		return MayAlter | MayDrop | MayAuthorize | MayDescribe
	case root == "roles":
		return MayCreate | MayAlter | MayDrop | MayAuthorize | MayDescribe
	case len(r) == 4:
		return data
	}
	return MayCreate | data
}

// Role is who may log in, and what others can be members of. Immutable.
type Role struct {
	Name      string
	Hash      string // of its password, by bcrypt; "": it has none
	Login     bool
	Superuser bool
	MemberOf  []string               // roles, by name
	Granted   map[string]Permissions // by the name of the resource

	ServiceLevel string // the name of the level that is attached to it, or ""

	origin *roleOrigin // see RoleIdentity
	keys   []int64     // see AccessKeys; nil: only FirstAccessKey
	ended  []int64     // the tokens that logouts have ended, ascending; the first stands for all lower ones too
}

// Roles are all roles and service levels by name. Immutable.
type Roles struct {
	byName map[string]*Role
	levels map[string]ServiceLevel
	owners map[string]ownership // of the catalog's companions; derived, not stored
	places map[string]Place     // of the keyspaces that have privileges; likewise
	index  func() *privilegeIndex
	access func() map[string]*Access
}

func newRoles(
	byName map[string]*Role, levels map[string]ServiceLevel, owners map[string]ownership, places map[string]Place,
) *Roles {
	index := sync.OnceValue(func() *privilegeIndex { return newPrivilegeIndex(byName, places) })
	return &Roles{byName, levels, owners, places, index, sync.OnceValue(func() map[string]*Access {
		all := make(map[string]*Access, len(byName))
		for name := range byName {
			all[name] = accessOf(byName, name)
			all[name].owners, all[name].index = owners, index()
			all[name].level = combineLevels(byName, levels, all[name].Roles)
		}
		delete(all, PublicRole)
		return all
	})}
}

// Role finds a role.
func (r *Roles) Role(name string) (*Role, bool) {
	if r == nil || name == PublicRole {
		return nil, false
	}
	one, ok := r.byName[name]
	return one, ok
}

// Names lists the roles.
func (r *Roles) Names() []string {
	if r == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(r.byName)), func(name string) bool { return name == PublicRole })
}

// Access is what a role may do; nil where there is no such role. It costs a look into a map.
func (r *Roles) Access(name string) *Access {
	if r == nil {
		return nil
	}
	return r.access()[name]
}

// Access is what a role may do by itself and by the roles that it is a member of.
type Access struct {
	Name      string
	Superuser bool
	Roles     []string // its own, and those that it has by others; by name
	granted   map[string]Permissions
	owners    map[string]ownership
	index     *privilegeIndex
	level     *EffectiveLevel
}

func accessOf(byName map[string]*Role, name string) *Access {
	a := &Access{Name: name, granted: map[string]Permissions{}}
	open := []string{name}
	for len(open) > 0 {
		one := byName[open[0]]
		open = open[1:]
		if slices.Contains(a.Roles, one.Name) {
			continue
		}
		a.Roles = append(a.Roles, one.Name)
		a.Superuser = a.Superuser || one.Superuser
		for resource, p := range one.Granted {
			a.granted[resource] |= p.WithImplied()
		}
		a.granted[RoleResource(one.Name)[0]] |= IsMember
		open = append(open, one.MemberOf...)
	}
	slices.Sort(a.Roles)
	return a
}

// May says whether one permission is there for a resource. Permissions on all keyspaces don't cover the internal ones:
// AnswersKeyspace is for superusers only, and ImportKeyspace requires a grant that names it. A companion has the
// permissions of its owner.
func (a *Access) May(p Permissions, r Resource) bool { return a.Holds(p, r) && a.Barrier(p, r) == 0 }

// Holds is May without the need for CONNECT on the resource's database and for USAGE on its schema.
func (a *Access) Holds(p Permissions, r Resource) bool {
	if a.Superuser || len(a.owners) > 0 && len(r) > 0 && a.owners[r[0]].rollups && a.granted[r[0]]&p != 0 {
		return true
	}
	r, needsUnmask := deciding(a.owners, r)
	if needsUnmask && p&MaySelect != 0 && !a.Holds(MayUnmask, r) {
		p &^= MaySelect
	}
	switch r.Keyspace() {
	case AnswersKeyspace:
		return false
	case ImportKeyspace:
		r = r[:len(r)-1]
	}
	if g := a.gateOf(r); g != nil {
		return a.inSchema(g, r)&p != 0
	}
	for _, name := range r {
		if a.granted[name]&p != 0 {
			return true
		}
	}
	return false
}

// Bytes of roles, behind a catalog's keyspaces from version 4 on: a count, and by name
//
//	| name | hash | flags: bit 0 login, 1 superuser, 2 keys | member of: count, names | granted: count, then by name | resource | permissions | |
//
// With bit 2, which requires version 13, the numbers of the role's access keys follow the flags.
// With bit 3, which requires version 16, the numbers of its ended tokens come next.
// One of the roles may be PublicRole, and permissions may be beyond CQLPermissions.
func (r *Roles) append(dst []byte) []byte {
	dst = appendNumber(dst, len(r.all()))
	for _, name := range slices.Sorted(maps.Keys(r.all())) {
		one := r.byName[name]
		dst = appendString(appendString(dst, name), one.Hash)
		dst = one.appendEnded(one.appendKeyList(append(dst, one.flags())))
		dst = appendNumber(dst, len(one.MemberOf))
		for _, m := range one.MemberOf {
			dst = appendString(dst, m)
		}
		dst = appendNumber(dst, len(one.Granted))
		for _, resource := range slices.Sorted(maps.Keys(one.Granted)) {
			dst = appendNumber(appendString(dst, resource), int(one.Granted[resource]))
		}
	}
	return r.appendLevels(dst)
}

// size returns the number of bytes that append writes. It sorts nothing, because a role has a grant on each table that
// it has created.
func (r *Roles) size() int {
	scratch := appendNumber(nil, len(r.all()))
	size := len(scratch)
	for name, one := range r.all() {
		scratch = one.appendKeyList(append(appendString(appendString(scratch[:0], name), one.Hash), 0))
		scratch = appendNumber(appendNumber(one.appendEnded(scratch), len(one.MemberOf)), len(one.Granted))
		for _, m := range one.MemberOf {
			scratch = appendString(scratch, m)
		}
		size += len(scratch)
		for resource, p := range one.Granted {
			scratch = appendNumber(appendNumber(scratch[:0], len(resource)), int(p))
			size += len(scratch) + len(resource)
		}
	}
	return size + len(r.appendLevels(scratch[:0]))
}

func (r *reader) roles(version byte) *Roles {
	byName := map[string]*Role{}
	for n := r.count("roles"); n > 0 && r.Err == nil; n-- {
		one := &Role{Name: r.string("role"), Hash: r.string("password"), Granted: map[string]Permissions{}}
		one.origin = &roleOrigin{decoded: true, hash: one.Hash}
		flags := r.byte("flags")
		one.Login, one.Superuser = flags&1 != 0, flags&2 != 0
		if flags&4 != 0 {
			one.keys = r.keys([]int64{})
		}
		if flags&8 != 0 {
			one.ended = r.keys(nil)
		}
		for m := r.count("roles"); m > 0 && r.Err == nil; m-- {
			one.MemberOf = append(one.MemberOf, r.string("role"))
		}
		for m := r.count("resources"); m > 0 && r.Err == nil; m-- {
			one.Granted[r.string("resource")] = Permissions(r.number("permissions", uint64(IsMember-1)))
		}
		byName[one.Name] = one
	}
	for _, one := range byName {
		if slices.ContainsFunc(one.MemberOf, func(m string) bool { return byName[m] == nil }) {
			r.fail("role " + one.Name + ": member of a role that does not exist")
		}
	}
	var levels map[string]ServiceLevel
	if version == serviceLevelsLayout || version > serviceLevelsLayout && len(r.Rest) > 0 {
		levels = r.serviceLevels(byName)
	}
	return newRoles(byName, levels, nil, nil)
}

func (r *Role) flags() (flags byte) {
	if r.Login {
		flags |= 1
	}
	if r.Superuser {
		flags |= 2
	}
	if r.keys != nil {
		flags |= 4
	}
	if r.ended != nil {
		flags |= 8
	}
	return flags
}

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
