package syntax

import (
	"slices"
	"strconv"

	"github.com/nodedb/nodedb/vnodes/types"
)

// CreateRole is CREATE ROLE or CREATE USER, which differ in how options are written, and in that a user may log in.
type CreateRole struct {
	Pos
	Role        Ident
	User        bool
	IfNotExists bool
	Options     RoleOptions
}

// AlterRole is ALTER ROLE or ALTER USER.
type AlterRole struct {
	Pos
	Role     Ident
	User     bool
	IfExists bool
	Options  RoleOptions
}

// RoleOptions are what is said about a role; nil where nothing is.
type RoleOptions struct {
	Password, Hashed *string
	Login, Superuser *bool
	Custom           *Property // OPTIONS
	Datacenters      []string  // ACCESS TO DATACENTERS; nil: all
	CIDRs            []string  // ACCESS FROM CIDRS; nil: all
	Access           bool      // something was said about either
}

// DropRole is DROP ROLE or DROP USER.
type DropRole struct {
	Pos
	Role     Ident
	User     bool
	IfExists bool
}

// GrantRole is GRANT role TO member, or REVOKE role FROM member.
type GrantRole struct {
	Pos
	Role, Member Ident
	Revoke       bool
}

// Grant is GRANT permissions ON resource TO role, or REVOKE … FROM role.
type Grant struct {
	Pos
	Permissions []string // in capitals; nil: ALL
	On          Resource
	Role        Ident
	Revoke      bool
}

// ResourceKind says what a permission is for.
type ResourceKind uint8

// The kinds of resources.
const (
	AllKeyspaces   ResourceKind = iota
	OneKeyspace                 // Name.Keyspace
	AllTables                   // of Name.Keyspace
	OneTable                    // Name
	AllRoles                    //
	OneRole                     // Name.Name
	AllFunctions                // of Name.Keyspace, or of all
	OneFunction                 // Name and Args
	ManagementBean              // of Java: nodedb has none
)

// Resource is what a permission is for.
type Resource struct {
	Pos
	Kind ResourceKind
	Name Name
	Args []*TypeName // OneFunction
}

// ListRoles is LIST ROLES or LIST USERS.
type ListRoles struct {
	Pos
	Users       bool
	Of          *Ident
	NoRecursive bool
}

// ListPermissions is LIST permissions [ON resource] [OF role] [NORECURSIVE].
type ListPermissions struct {
	Pos
	Permissions []string // nil: ALL
	On          *Resource
	Of          *Ident
	NoRecursive bool
}

func roleOrUser(verb string, user bool) string {
	if user {
		return verb + " USER"
	}
	return verb + " ROLE"
}

// Kind names the statement.
func (st *CreateRole) Kind() string { return roleOrUser("CREATE", st.User) }

// Kind names the statement.
func (st *AlterRole) Kind() string { return roleOrUser("ALTER", st.User) }

// Kind names the statement.
func (st *DropRole) Kind() string { return roleOrUser("DROP", st.User) }

func grantOrRevoke(revoke bool) string {
	if revoke {
		return "REVOKE"
	}
	return "GRANT"
}

// Kind names the statement.
func (st *GrantRole) Kind() string { return grantOrRevoke(st.Revoke) }

// Kind names the statement.
func (st *Grant) Kind() string { return grantOrRevoke(st.Revoke) }

// Kind names the statement.
func (st *ListRoles) Kind() string {
	if st.Users {
		return "LIST USERS"
	}
	return "LIST ROLES"
}

// Kind names the statement.
func (*ListPermissions) Kind() string { return "LIST PERMISSIONS" }

func (*CreateRole) statement()      {}
func (*AlterRole) statement()       {}
func (*DropRole) statement()        {}
func (*GrantRole) statement()       {}
func (*Grant) statement()           {}
func (*ListRoles) statement()       {}
func (*ListPermissions) statement() {}

// permissions are the words that GRANT takes.
var permissions = []string{"CREATE", "ALTER", "DROP", "SELECT", "MODIFY", "AUTHORIZE", "DESCRIBE", "EXECUTE", "UNMASK", "SELECT_MASKED"}

// role reads the name of a role, which may stand in 'single quotes', and has no keyspace.
func (p *parser) role() Ident {
	if p.tok.kind == tokenString {
		n := Ident{Pos: p.tok.pos, Name: stringValue(p.tok.text)}
		p.next()
		return n
	}
	return p.name("a role")
}

// roleStatement reads what follows CREATE, ALTER or DROP if it is ROLE, USER or SERVICE LEVEL, or gives nil.
func (p *parser) roleStatement(at Pos, verb string) Statement {
	if p.atService() {
		return p.levelChange(at, verb)
	}
	user := p.at("USER")
	if !user && !p.at("ROLE") {
		return nil
	}
	p.next()
	switch verb {
	case "CREATE":
		st := &CreateRole{Pos: at, User: user, IfNotExists: p.ifNotExists(), Role: p.role()}
		st.Options = p.roleOptions(user)
		return st
	case "ALTER":
		st := &AlterRole{Pos: at, User: user, IfExists: p.ifExists(), Role: p.role()}
		st.Options = p.roleOptions(user)
		return st
	}
	return &DropRole{Pos: at, User: user, IfExists: p.ifExists(), Role: p.role()}
}

func (p *parser) roleOptions(user bool) (o RoleOptions) {
	if user {
		if p.accept("WITH") {
			p.password(&o, false)
		}
		if p.at("SUPERUSER") || p.at("NOSUPERUSER") {
			is := p.is("SUPERUSER")
			o.Superuser = &is
			p.next()
		}
		return o
	}
	if p.accept("WITH") {
		p.roleOption(&o)
		for p.accept("AND") {
			p.roleOption(&o)
		}
	}
	return o
}

// password reads [HASHED] PASSWORD [=] 'text'.
func (p *parser) password(o *RoleOptions, equals bool) {
	at, word, to := p.tok, "PASSWORD", &o.Password
	if p.accept("HASHED") {
		word, to = "HASHED PASSWORD", &o.Hashed
	}
	p.expect("PASSWORD")
	if equals {
		p.expect("=")
	}
	if p.tok.kind != tokenString {
		p.failWant("a string")
	}
	text := stringValue(p.tok.text)
	p.once(at, word, *to != nil)
	*to = &text
	p.next()
	if o.Password != nil && o.Hashed != nil {
		p.failAt(at.pos, "", "Options 'password' and 'hashed password' are mutually exclusive", "")
	}
}

func (p *parser) once(at token, option string, given bool) {
	if given {
		p.failAt(at.pos, "", "Multiple definition for property '"+option+"'", "")
	}
}

func (p *parser) roleOption(o *RoleOptions) {
	at := p.tok
	flag := func(to **bool) {
		p.next()
		p.expect("=")
		if !p.at("TRUE") && !p.at("FALSE") {
			p.fail()
		}
		p.once(at, at.sym, *to != nil)
		is := p.is("TRUE")
		*to = &is
		p.next()
	}
	switch {
	case p.at("PASSWORD"), p.at("HASHED"):
		p.password(o, true)
	case p.at("LOGIN"):
		flag(&o.Login)
	case p.at("SUPERUSER"):
		flag(&o.Superuser)
	case p.at("OPTIONS"):
		p.once(at, at.sym, o.Custom != nil)
		one := p.property(nil)
		o.Custom = &one
	case p.accept("ACCESS"):
		o.Access = true
		switch {
		case p.accept("TO", "ALL", "DATACENTERS"), p.accept("FROM", "ALL", "CIDRS"):
		case p.accept("TO"):
			p.expect("DATACENTERS")
			o.Datacenters = p.strings()
		default:
			p.expect("FROM", "CIDRS")
			o.CIDRs = p.strings()
		}
	default:
		p.fail()
	}
}

// strings reads {'a', 'b'}.
func (p *parser) strings() (list []string) {
	p.expect("{")
	p.list(func() {
		if p.tok.kind != tokenString {
			p.failWant("a string")
		}
		list = append(list, stringValue(p.tok.text))
		p.next()
	})
	p.expect("}")
	return list
}

// grant reads what follows GRANT or REVOKE.
func (p *parser) grant(at Pos, revoke bool) Statement {
	to := "TO"
	if revoke {
		to = "FROM"
	}
	if !p.atPermission() || p.peek().sym == to {
		st := &GrantRole{Pos: at, Revoke: revoke, Role: p.role()}
		p.expect(to)
		st.Member = p.role()
		return st
	}
	st := &Grant{Pos: at, Revoke: revoke, Permissions: p.permissions("PERMISSION")}
	p.expect("ON")
	st.On = p.resource()
	p.expect(to)
	st.Role = p.role()
	return st
}

func (p *parser) atPermission() bool { return p.is("ALL") || slices.Contains(permissions, p.tok.sym) }

// permissions reads ALL [PERMISSIONS], or a list; nil: all.
func (p *parser) permissions(word string) (list []string) {
	if p.accept("ALL") {
		p.accept("PERMISSIONS")
		return nil
	}
	p.list(func() {
		if !slices.Contains(permissions, p.tok.sym) {
			p.failWant("a permission")
		}
		if !slices.Contains(list, p.tok.sym) {
			list = append(list, p.tok.sym)
		}
		p.next()
		p.accept(word)
	})
	return list
}

func (p *parser) resource() Resource {
	r := Resource{Pos: p.tok.pos}
	in := func() {
		p.expect("IN", "KEYSPACE")
		r.Name.Keyspace = p.name("a keyspace").Name
	}
	switch {
	case p.accept("ALL", "KEYSPACES"):
	case p.accept("ALL", "ROLES"):
		r.Kind = AllRoles
	case p.accept("ALL", "MBEANS"):
		r.Kind = ManagementBean
	case p.accept("ALL", "FUNCTIONS"):
		if r.Kind = AllFunctions; p.at("IN") {
			in()
		}
	case p.accept("ALL", "TABLES"):
		r.Kind = AllTables
		in()
	case p.accept("KEYSPACE"):
		r.Kind, r.Name.Keyspace = OneKeyspace, p.name("a keyspace").Name
	case p.is("ROLE") && p.isResource():
		p.next()
		r.Kind, r.Name.Name = OneRole, p.role().Name
	case (p.is("MBEAN") || p.is("MBEANS")) && p.isResource():
		p.next()
		r.Kind, r.Name.Name = ManagementBean, p.role().Name
	case p.is("FUNCTION") && p.isResource():
		p.next()
		r.Kind, r.Name, r.Args = OneFunction, p.qualified("a function"), []*TypeName{}
		p.expect("(")
		if !p.is(")") {
			p.list(func() { r.Args = append(r.Args, p.typeName()) })
		}
		p.expect(")")
	default:
		if !p.accept("TABLE") {
			p.accept("COLUMNFAMILY")
		}
		r.Kind, r.Name = OneTable, p.qualified("a table")
	}
	return r
}

// isResource tells the word before a name from a table that is called like it.
func (p *parser) isResource() bool {
	next := p.peek()
	return isName(next) || next.kind == tokenString
}

// listed reads what follows LIST.
func (p *parser) listed(at Pos) Statement {
	if st := p.levelListing(at); st != nil {
		return st
	}
	if p.at("ROLES") || p.at("USERS") {
		st := &ListRoles{Pos: at, Users: p.is("USERS")}
		p.next()
		if !st.Users {
			st.Of, st.NoRecursive = p.ofRole()
		}
		return st
	}
	if !p.atPermission() {
		p.failWant("permissions")
	}
	st := &ListPermissions{Pos: at, Permissions: p.permissions("PERMISSION")}
	if p.accept("ON") {
		r := p.resource()
		st.On = &r
	}
	st.Of, st.NoRecursive = p.ofRole()
	return st
}

func (p *parser) ofRole() (of *Ident, noRecursive bool) {
	if p.accept("OF") {
		role := p.role()
		of = &role
	}
	return of, p.accept("NORECURSIVE")
}

// roleStatement writes the statements of this file; false for others.
func (w *printer) roleStatement(st Statement) bool {
	switch st := st.(type) {
	case *CreateRole:
		w.words(st.Kind(), " ")
		w.when(st.IfNotExists, "IF NOT EXISTS ")
		w.words(types.QuoteString(st.Role.Name))
		w.roleOptions(&st.Options, st.User)
	case *AlterRole:
		w.words(st.Kind(), " ")
		w.when(st.IfExists, "IF EXISTS ")
		w.words(types.QuoteString(st.Role.Name))
		w.roleOptions(&st.Options, st.User)
	case *DropRole:
		w.words(st.Kind(), " ")
		w.when(st.IfExists, "IF EXISTS ")
		w.words(types.QuoteString(st.Role.Name))
	case *GrantRole:
		w.words(st.Kind(), " ", types.QuoteString(st.Role.Name), toOrFrom(st.Revoke), types.QuoteString(st.Member.Name))
	case *Grant:
		w.words(st.Kind(), " ")
		w.permissions(st.Permissions)
		w.words(" ON ")
		w.resource(&st.On)
		w.words(toOrFrom(st.Revoke), types.QuoteString(st.Role.Name))
	case *ListRoles:
		w.words(st.Kind())
		w.ofRole(st.Of, st.NoRecursive)
	case *ListPermissions:
		w.words("LIST ")
		w.permissions(st.Permissions)
		if st.On != nil {
			w.words(" ON ")
			w.resource(st.On)
		}
		w.ofRole(st.Of, st.NoRecursive)
	default:
		return false
	}
	return true
}

func toOrFrom(revoke bool) string {
	if revoke {
		return " FROM "
	}
	return " TO "
}

func (w *printer) permissions(list []string) {
	w.when(list == nil, "ALL PERMISSIONS")
	w.join(len(list), func(i int) { w.words(list[i]) })
}

func (w *printer) ofRole(of *Ident, noRecursive bool) {
	if of != nil {
		w.words(" OF ", types.QuoteString(of.Name))
	}
	w.when(noRecursive, " NORECURSIVE")
}

func (w *printer) roleOptions(o *RoleOptions, user bool) {
	words, is := " WITH ", " = "
	if user {
		is = " "
	}
	one := func(option, value string) {
		w.words(words, option, is, value)
		words = " AND "
	}
	if o.Password != nil {
		one("PASSWORD", types.QuoteString(*o.Password))
	}
	if o.Hashed != nil {
		one("HASHED PASSWORD", types.QuoteString(*o.Hashed))
	}
	if user {
		if o.Superuser != nil {
			w.words(map[bool]string{true: " SUPERUSER", false: " NOSUPERUSER"}[*o.Superuser])
		}
		return
	}
	if o.Login != nil {
		one("LOGIN", strconv.FormatBool(*o.Login))
	}
	if o.Superuser != nil {
		one("SUPERUSER", strconv.FormatBool(*o.Superuser))
	}
	if o.Custom != nil {
		w.words(words)
		w.property(o.Custom)
		words = " AND "
	}
	is = ""
	switch {
	case !o.Access:
	case o.Datacenters == nil && o.CIDRs == nil:
		one("ACCESS TO ALL DATACENTERS", "")
	default:
		if o.Datacenters != nil {
			one("ACCESS TO DATACENTERS ", w.set(o.Datacenters))
		}
		if o.CIDRs != nil {
			one("ACCESS FROM CIDRS ", w.set(o.CIDRs))
		}
	}
}

func (*printer) set(list []string) string {
	var w printer
	w.words("{")
	w.join(len(list), func(i int) { w.words(types.QuoteString(list[i])) })
	w.words("}")
	return w.String()
}

func (w *printer) resource(r *Resource) {
	switch r.Kind {
	case AllKeyspaces:
		w.words("ALL KEYSPACES")
	case OneKeyspace:
		w.words("KEYSPACE ")
		w.name(r.Name.Keyspace)
	case AllTables:
		w.words("ALL TABLES IN KEYSPACE ")
		w.name(r.Name.Keyspace)
	case OneTable:
		w.words("TABLE ")
		w.qualified(r.Name)
	case AllRoles:
		w.words("ALL ROLES")
	case OneRole:
		w.words("ROLE ", types.QuoteString(r.Name.Name))
	case AllFunctions:
		w.words("ALL FUNCTIONS")
		if r.Name.Keyspace != "" {
			w.words(" IN KEYSPACE ")
			w.name(r.Name.Keyspace)
		}
	case OneFunction:
		w.words("FUNCTION ")
		w.qualified(r.Name)
		w.words("(")
		w.join(len(r.Args), func(i int) { w.typeName(r.Args[i]) })
		w.words(")")
	case ManagementBean:
		if r.Name.Name == "" {
			w.words("ALL MBEANS")
			return
		}
		w.words("MBEAN ", types.QuoteString(r.Name.Name))
	}
}
