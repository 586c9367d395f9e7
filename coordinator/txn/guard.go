package txn

import (
	"bytes"
	"slices"
	"strconv"
)

// A guard is a partition without rows that a transaction joins in order to meet others. Its vote is committed after the
// transaction's other votes. So a round that finds no open vote on a guard knows that all transactions which joined the
// guard before are visible to reads at their commit's level. SQL's SERIALIZABLE validates scans that way.

const guardPrefix = "\x00nodedb guard "

// GuardKey returns the partition key of one of a table's guards.
func GuardKey(number int) []byte { return strconv.AppendInt([]byte(guardPrefix), int64(number), 10) }

func (p *participant) isGuard() bool { return bytes.HasPrefix(p.r.Spec.Key, []byte(guardPrefix)) }

// guardsLast is together in two waves: the guards follow once the step has succeeded on all other participants.
func guardsLast(parts []*participant, step func(*participant) error) error {
	if !slices.ContainsFunc(parts, (*participant).isGuard) {
		return together(parts, step)
	}
	if err := together(slices.DeleteFunc(slices.Clone(parts), (*participant).isGuard), step); err != nil {
		return err
	}
	return together(slices.DeleteFunc(slices.Clone(parts), func(p *participant) bool { return !p.isGuard() }), step)
}
