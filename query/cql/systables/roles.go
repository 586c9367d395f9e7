package systables

import "github.com/nodedb/nodedb/vnodes/schema"

// eachRole goes through the roles by name.
func (e *emitter) eachRole(f func(r *schema.Role) error) error {
	roles := e.catalog.Roles
	for _, name := range roles.Names() {
		one, _ := roles.Role(name)
		if err := f(one); err != nil {
			return err
		}
	}
	return nil
}

func roleRows(e *emitter) error {
	return e.eachRole(func(r *schema.Role) error {
		f := fields{"role": text(r.Name), "can_login": boolean(r.Login), "is_superuser": boolean(r.Superuser)}
		if r.Hash != "" {
			f["salted_hash"] = text(schema.BcryptOf(r.Hash))
		}
		if len(r.MemberOf) > 0 {
			f["member_of"] = textSet(r.MemberOf)
		}
		return e.row(f)
	})
}

func memberRows(e *emitter) error {
	return e.eachRole(func(r *schema.Role) error {
		for _, of := range r.MemberOf {
			if err := e.row(fields{"role": text(of), "member": text(r.Name)}); err != nil {
				return err
			}
		}
		return nil
	})
}

func permissionRows(e *emitter) error {
	return e.eachRole(func(r *schema.Role) error {
		for resource, p := range r.Granted {
			if err := e.row(fields{"role": text(r.Name), "resource": text(resource), "permissions": textSet(p.Names())}); err != nil {
				return err
			}
		}
		return nil
	})
}
