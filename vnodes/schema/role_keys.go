package schema

import (
	"encoding/binary"
	"math"
	"slices"
)

// A role's access keys are derived from its password hash and from a number (query/auth). So the catalog has only their
// numbers, and a new password ends all keys. The number of a further key is the time of its creation in microseconds.

// FirstAccessKey is the number of the key that comes with a password.
const FirstAccessKey = 0

// MaxAccessKeys bounds the access keys of a role.
const MaxAccessKeys = 10

// The options of CREATE ROLE and ALTER ROLE that change a role's keys. Each has numbers, separated by commas.
const (
	OptionAddKeys    = "add_access_keys"
	OptionRevokeKeys = "revoke_access_keys"
)

var onlyFirstKey = []int64{FirstAccessKey}

// AccessKeys returns the numbers of the role's access keys, ascending. The caller must not change them.
func (r *Role) AccessKeys() []int64 {
	if r.keys == nil {
		return onlyFirstKey
	}
	return r.keys
}

func (d *RoleDef) changesKeys() bool { return len(d.AddKeys)+len(d.RevokeKeys) > 0 }

func (r *Role) changeKeys(d *RoleDef) error {
	if !d.changesKeys() {
		return nil
	}
	if r.Hash == "" {
		return invalid("The role %s has no password, and so no access keys", r.Name)
	}
	keys := slices.Compact(slices.Sorted(slices.Values(slices.Concat(r.AccessKeys(), d.AddKeys))))
	keys = slices.DeleteFunc(keys, func(key int64) bool { return slices.Contains(d.RevokeKeys, key) })
	if len(keys) > MaxAccessKeys {
		return invalid("A role may have %d access keys at most: revoke one first", MaxAccessKeys)
	}
	if r.keys = append([]int64{}, keys...); slices.Equal(keys, onlyFirstKey) {
		r.keys = nil
	}
	return nil
}

func (r *Roles) hasKeyLists() bool {
	for _, role := range r.all() {
		if role.keys != nil {
			return true
		}
	}
	return false
}

// appendKeys writes | count | numbers |, all as unsigned varints.
func appendKeys(dst []byte, keys []int64) []byte {
	dst = appendNumber(dst, len(keys))
	for _, key := range keys {
		dst = binary.AppendUvarint(dst, uint64(key))
	}
	return dst
}

// appendKeyList writes nothing for a role that has only its first key.
func (r *Role) appendKeyList(dst []byte) []byte {
	if r.keys == nil {
		return dst
	}
	return appendKeys(dst, r.keys)
}

// keys appends what appendKeys wrote to a list.
func (r *reader) keys(list []int64) []int64 {
	for n := r.count("access keys"); n > 0 && r.Err == nil; n-- {
		list = append(list, int64(r.number("access key", math.MaxInt64)))
	}
	return list
}
