package schema

import (
	"encoding/binary"
	"maps"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/vnodes/base/dberr"
)

// MaxRoles bounds the roles of a cluster: each node has all of them in memory.
const MaxRoles = 10_000

// maxRoleName and maxHash bound a role, in bytes.
const (
	maxRoleName = 512
	maxHash     = 128
)

// Flags of a RoleDef's bytes.
const (
	flagKeys  = 1 << 5
	flagSQL   = 1 << 6
	flagToken = 1 << 7
)

// RoleDef is what a change does to the role that it names.
type RoleDef struct {
	Hash             *string // CreateRole, AlterRole; nil: as it was, or none
	Login, Superuser *bool
	Member           string      // GrantRole, RevokeRole: who becomes a member of the role, or is none any more
	Resource         string      // Grant, Revoke
	Permissions      Permissions // of these
	// AddKeys and RevokeKeys are numbers of access keys, for CreateRole and AlterRole; from version 12 on.
	AddKeys, RevokeKeys []int64
	// SQL gives the change PostgreSQL's meaning, from version 13 on. A Grant of Owns replaces the owner. A new object
	// belongs to Change.Owner, or takes over the grants on Resource. A GrantRole or a RevokeRole may be redundant.
	SQL bool
	// EndToken is a logout, for AlterRole; from version 15 on.
	EndToken *TokenEnd
}

// Bytes of a RoleDef, and of the change's Owner before it:
//
//	| owner | flags: bit 0 hash, 1 login is set, 2 login, 3 superuser is set, 4 superuser | hash | member | resource | permissions |
//
// With bit 5 of the flags, the access keys to add and those to revoke follow the hash. Bit 6 is RoleDef.SQL.
// With bit 7, the two numbers of a TokenEnd precede the member.
func (c *Change) appendRole(dst []byte) []byte {
	d := &c.Role
	var flags byte
	hash := ""
	if d.Hash != nil {
		flags, hash = 1, *d.Hash
	}
	for i, v := range []*bool{d.Login, d.Superuser} {
		if v != nil {
			flags |= 2 << (2 * i)
			if *v {
				flags |= 4 << (2 * i)
			}
		}
	}
	if d.SQL {
		flags |= flagSQL
	}
	if d.changesKeys() {
		flags |= flagKeys
	}
	if d.EndToken != nil {
		flags |= flagToken
	}
	if dst = appendString(append(appendString(dst, c.Owner), flags), hash); d.changesKeys() {
		dst = appendKeys(appendKeys(dst, d.AddKeys), d.RevokeKeys)
	}
	if d.EndToken != nil {
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, uint64(d.EndToken.Number)), uint64(d.EndToken.Expired))
	}
	return appendNumber(appendString(appendString(dst, d.Member), d.Resource), int(d.Permissions))
}

func (r *reader) role(c *Change) {
	c.Owner = r.string("owner")
	flags, hash := r.byte("flags"), r.string("password")
	if flags&1 != 0 {
		c.Role.Hash = &hash
	}
	for i, v := range []**bool{&c.Role.Login, &c.Role.Superuser} {
		if flags&(2<<(2*i)) != 0 {
			set := flags&(4<<(2*i)) != 0
			*v = &set
		}
	}
	c.Role.SQL = flags&flagSQL != 0
	if flags&flagKeys != 0 {
		c.Role.AddKeys, c.Role.RevokeKeys = r.keys(nil), r.keys(nil)
	}
	if flags&flagToken != 0 {
		c.Role.EndToken = r.tokenEnd()
	}
	c.Role.Member, c.Role.Resource = r.string("member"), r.string("resource")
	c.Role.Permissions = Permissions(r.number("permissions", uint64(IsMember-1)))
}

func appendNumber(dst []byte, n int) []byte { return binary.AppendUvarint(dst, uint64(n)) }

// applyRole gives the catalog with other roles. Its epoch and version stay: no table is another one. What changes nothing gives c itself.
func (c *Catalog) applyRole(ch *Change) (*Catalog, error) {
	e := rolesEdit{maps.Clone(c.Roles.all()), false}
	if err := e.apply(c, ch); err != nil || !e.changed {
		return c, err
	}
	return c.withRoles(e.byName, c.Roles.allLevels()), nil
}

func (r *Roles) all() map[string]*Role {
	if r == nil || r.byName == nil {
		return map[string]*Role{}
	}
	return r.byName
}

func (c *Catalog) withRoles(byName map[string]*Role, levels map[string]ServiceLevel) *Catalog {
	next := *c
	next.Roles = newRoles(byName, levels, c.owners(), c.places())
	if c.sealed {
		next.seal()
	} else {
		next.hideDrafts()
	}
	return &next
}

// rolesEdit is a change being applied to a shallow copy of the roles.
type rolesEdit struct {
	byName  map[string]*Role
	changed bool
}

// own gives the copy of a role that this edit may change.
func (e *rolesEdit) own(name string) *Role {
	n := *e.byName[name]
	n.MemberOf, n.Granted = slices.Clone(n.MemberOf), maps.Clone(n.Granted)
	e.byName[name], e.changed = &n, true
	return &n
}

func (e *rolesEdit) apply(c *Catalog, ch *Change) error {
	_, exists := e.byName[ch.Name]
	switch {
	case ch.Name == PublicRole && ch.Role.SQL && (ch.Op == Grant || ch.Op == Revoke):
	case ch.Name == PublicRole, ch.Role.Member == PublicRole:
		return invalid("The role name %q is reserved", PublicRole)
	case ch.Op == CreateRole && exists:
		if ch.IfExists {
			return nil
		}
		return dberr.With(dberr.DuplicateObject, &Error{Kind: ErrExists, Msg: ch.Name + " already exists"})
	case ch.Op != CreateRole && !exists:
		if ch.IfExists {
			return nil
		}
		if ch.Op == AlterRole || ch.Op == Grant || ch.Op == Revoke {
			return dberr.With(dberr.UndefinedObject, missing("Role %s doesn't exist", ch.Name))
		}
		return dberr.With(dberr.UndefinedObject, missing("%s doesn't exist", ch.Name))
	}
	switch ch.Op {
	case CreateRole:
		return e.create(ch)
	case AlterRole:
		return e.own(ch.Name).set(&ch.Role)
	case DropRole:
		e.drop(ch.Name)
	case GrantRole, RevokeRole:
		return e.member(ch)
	case Grant, Revoke:
		return e.changeGrant(c, ch)
	}
	return nil
}

func (e *rolesEdit) create(ch *Change) error {
	switch {
	case ch.Name == "":
		return invalid("Role name can't be an empty string")
	case len(ch.Name) > maxRoleName:
		return invalid("Role name must not be more than %d bytes long (got %d)", maxRoleName, len(ch.Name))
	case ch.Role.Hash != nil && len(BcryptOf(*ch.Role.Hash)) > maxHash:
		return invalid("A password's hash must not be more than %d bytes long (got %d)", maxHash, len(*ch.Role.Hash))
	case len(e.byName) >= MaxRoles:
		return invalid("Cannot create the role: the limit of %d roles is reached", MaxRoles)
	}
	one := &Role{Name: ch.Name, Granted: map[string]Permissions{}, origin: &roleOrigin{}}
	if err := one.set(&ch.Role); err != nil {
		return err
	}
	e.byName[ch.Name], e.changed = one, true
	e.grant(ch.Owner, RoleResource(ch.Name)[0], RoleResource(ch.Name).Applicable())
	return nil
}

func (r *Role) set(d *RoleDef) error {
	if d.Hash != nil && *d.Hash != r.Hash {
		r.Hash, r.keys = *d.Hash, nil
	}
	if d.Login != nil {
		r.Login = *d.Login
	}
	if d.Superuser != nil {
		r.Superuser = *d.Superuser
	}
	r.endToken(d.EndToken)
	return r.changeKeys(d)
}

// grant gives a role permissions; nobody, if it isn't there.
func (e *rolesEdit) grant(role, resource string, p Permissions) {
	e.set(role, resource, grantedTo(e.byName, role, resource)|p)
}

func (e *rolesEdit) drop(name string) {
	delete(e.byName, name)
	e.changed = true
	for _, other := range slices.Collect(maps.Keys(e.byName)) {
		if slices.Contains(e.byName[other].MemberOf, name) {
			one := e.own(other)
			one.MemberOf = slices.DeleteFunc(one.MemberOf, func(m string) bool { return m == name })
		}
	}
	e.forget(RoleResource(name)[0])
}

// forget takes all permissions for a resource, and for what is part of it, from everybody.
func (e *rolesEdit) forget(resource string) {
	gone := func(granted string, _ Permissions) bool {
		return granted == resource || strings.HasPrefix(granted, resource+"/")
	}
	for _, name := range slices.Collect(maps.Keys(e.byName)) {
		for granted, p := range e.byName[name].Granted {
			if gone(granted, p) {
				maps.DeleteFunc(e.own(name).Granted, gone)
				break
			}
		}
	}
}

// member makes a role a member of another, or no more.
func (e *rolesEdit) member(ch *Change) error {
	role, member := ch.Name, ch.Role.Member
	one, ok := e.byName[member]
	if !ok {
		return dberr.With(dberr.UndefinedObject, missing("%s doesn't exist", member))
	}
	has := slices.Contains(one.MemberOf, role)
	if ch.Role.SQL && has == (ch.Op == GrantRole) {
		return nil
	}
	if ch.Op == RevokeRole {
		if !has {
			return invalid("%s is not a member of %s", member, role)
		}
		one = e.own(member)
		one.MemberOf = slices.DeleteFunc(one.MemberOf, func(m string) bool { return m == role })
		return nil
	}
	if has || !ch.Role.SQL && slices.Contains(accessOf(e.byName, member).Roles, role) {
		return invalid("%s is a member of %s", member, role)
	}
	if slices.Contains(accessOf(e.byName, role).Roles, member) { // a circle
		return invalid("%s is a member of %s", role, member)
	}
	one = e.own(member)
	one.MemberOf = append(one.MemberOf, role)
	slices.Sort(one.MemberOf)
	return nil
}

// follow gives roles what a change of keyspaces and tables means to them: who made something may do all with it, and permissions end with what they are for.
func (c *Catalog) follow(ch *Change, next *Catalog) *Roles {
	if len(c.Roles.all()) == 0 {
		return c.Roles
	}
	e := rolesEdit{maps.Clone(c.Roles.byName), false}
	e.separate(c, next, ch)
	creator := ch.Owner
	if ch.Role.SQL && next.HasPrivileges(ch.Keyspace) {
		e.followCreate(c, next, ch)
		creator = ""
	}
	switch ch.Op {
	case CreateKeyspace:
		e.grant(creator, KeyspaceResource(ch.Keyspace)[0], KeyspaceResource(ch.Keyspace).Applicable())
	case CreateTable:
		r := TableResource(ch.Keyspace, ch.Name)
		e.grant(creator, r[0], r.Applicable())
	case DropKeyspace:
		e.forget(KeyspaceResource(ch.Keyspace)[0])
		e.forget(FunctionsResource(ch.Keyspace)[0])
	case CreateFunction:
		if f := &ch.More.Function; c.Keyspaces[ch.Keyspace].Function(f.Name, f.Args) == nil {
			r := f.Resource(ch.Keyspace)
			e.grant(ch.Owner, r[0], r.Applicable())
		}
	case DropFunction:
		e.forget(ch.More.Function.Resource(ch.Keyspace)[0])
	case AlterTable:
		e.followSerials(c, next, ch)
		e.followRename(ch)
	case DropType:
		e.forget(EnumResource(ch.Keyspace, ch.Name)[0])
	case DropTable, DropView, DropSQLView:
		e.forget(TableResource(ch.Keyspace, ch.Name)[0])
	}
	e.followCompanions(c, ch)
	if ch.More.Companions {
		e.forgetChunks(next.Keyspaces[ch.Keyspace])
	}
	if !e.changed {
		return c.Roles
	}
	return newRoles(e.byName, c.Roles.levels, c.Roles.owners, c.Roles.places)
}
