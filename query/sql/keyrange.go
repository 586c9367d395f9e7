package sql

import (
	"math"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/vnodes/types"
)

// byKeyRange returns the reads of a range of an ordered table's partition keys, or nil. Under ORDER BY … LIMIT on the
// key, the range may be the whole table.
func (s *Scan) byKeyRange(x *operators.Run) *Keys {
	if s.Table.Ordered == nil || s.Table.IsLog() {
		return nil
	}
	k := &Keys{Values: [][][]byte{nil}, Range: true}
	fixed := 0 // columns that have one value in each read
	for _, c := range s.Table.PartitionKey {
		if s.addRelation(x, k, c, "=", maxPartitions) {
			fixed++
			continue
		}
		if n := len(k.Values); s.sought[c.Name] == nil {
			_ = s.addRelation(x, k, c, ">", n) || s.addRelation(x, k, c, ">=", n)
			_ = s.addRelation(x, k, c, "<", n) || s.addRelation(x, k, c, "<=", n)
		}
		break
	}
	if k.Where != "" && fixed == len(s.Table.PartitionKey) {
		return nil // Keys has declined to read these by key
	}
	if order := s.keyOrder(fixed); order != "" && len(k.Values) == 1 {
		if wanted := s.Best.Top.Wanted(x); wanted < math.MaxInt32 {
			k.Where, k.First = k.Where+order, max(wanted, 1)
		}
	}
	if k.Where == "" {
		return nil
	}
	return k
}

// keyOrder returns the ORDER BY of CQL that gives the rows in the order of s.Best, or "" if there is none. The first
// columns of the key have one value.
func (s *Scan) keyOrder(fixed int) string {
	if s.Best == nil || s.Group != nil || s.Best.Top.Ties != nil {
		return ""
	}
	key := s.Table.PartitionKey
	if len(s.Table.Statics) == 0 { // else a partition without rows has a row whose clustering columns are NULL
		key = slices.Concat(key, s.Table.Clustering)
	}
	var terms []string
	var directions [2][]bool // of the partition key, and of the clustering key
	next := fixed
	for _, o := range s.Best.Order {
		at := -1
		for i, c := range key {
			// A timeuuid may be compared as a uuid, which has another order.
			if s.isColumn(o.By, c) && c.Type.Kind != types.UUID && c.Type.Kind != types.Timeuuid {
				at = i
			}
		}
		if at >= 0 && at < next {
			continue
		}
		if at != next {
			return ""
		}
		part := &directions[key[at].Kind]
		if *part = append(*part, o.Desc != key[at].Desc); (*part)[0] != (*part)[len(*part)-1] {
			return ""
		}
		term := quote(key[at].Name)
		if o.Desc {
			term += " DESC"
		}
		terms, next = append(terms, term), next+1
	}
	if terms == nil {
		return ""
	}
	return " ORDER BY " + strings.Join(terms, ", ")
}
