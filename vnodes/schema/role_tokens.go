package schema

import (
	"math"
	"slices"
)

// A role's tokens are stored nowhere (query/auth), so the catalog lists those that a logout has ended before their time.
// A token that expires later has a higher number.

// MaxEndedTokens bounds the list of a role. Beyond it, all tokens end that expire no later than the first on the list.
const MaxEndedTokens = 1000

// privateLayout is the version of a catalog that has an ended token, a ChangeLog.Shown, or a level with NoScans.
const privateLayout = 16

// TokenEnd ends a token of a role.
type TokenEnd struct {
	Number  int64
	Expired int64 // the tokens up to this number have expired, and need no place on the list
}

// HasEnded reports whether a logout has ended one of the role's tokens.
func (r *Role) HasEnded(token int64) bool {
	_, listed := slices.BinarySearch(r.ended, token)
	return listed || len(r.ended) > 0 && token <= r.ended[0]
}

func (r *Role) endToken(end *TokenEnd) {
	if end == nil {
		return
	}
	floor, listed := end.Expired, []int64{end.Number}
	if len(r.ended) > 0 {
		floor, listed = max(floor, r.ended[0]), append(listed, r.ended[1:]...)
	}
	slices.Sort(listed)
	listed = slices.DeleteFunc(slices.Compact(listed), func(token int64) bool { return token <= floor })
	if r.ended = listed; len(listed) <= MaxEndedTokens {
		r.ended = slices.Insert(listed, 0, floor)
	}
}

// appendEnded writes nothing for a role that has never logged out.
func (r *Role) appendEnded(dst []byte) []byte {
	if r.ended == nil {
		return dst
	}
	return appendKeys(dst, r.ended)
}

func (r *reader) tokenEnd() *TokenEnd {
	number := int64(r.number("token", math.MaxInt64))
	return &TokenEnd{Number: number, Expired: int64(r.number("token", math.MaxInt64))}
}

func (r *Roles) hasEndedTokens() bool {
	for _, role := range r.all() {
		if role.ended != nil {
			return true
		}
	}
	return false
}

// RolePart is a part of all roles that a backup may leave out.
type RolePart byte

// The parts of roles.
const (
	EndedTokens RolePart = iota // The previous release cannot read a catalog that has them.
	PasswordHashes
)

// RemovedFrom returns a catalog without the part.
func (p RolePart) RemovedFrom(c *Catalog) *Catalog {
	if c.Roles == nil || p == EndedTokens && !c.Roles.hasEndedTokens() {
		return c
	}
	byName := map[string]*Role{}
	for name, role := range c.Roles.all() {
		copied := *role
		if p == EndedTokens {
			copied.ended = nil
		} else {
			copied.Hash = ""
		}
		byName[name] = &copied
	}
	return c.withRoles(byName, c.Roles.allLevels())
}
