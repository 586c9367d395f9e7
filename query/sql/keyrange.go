package sql

import (
	"bytes"
	"math"
	"net"
	"slices"

	"github.com/nodedb/nodedb/query/cql/build"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// byKeyRange returns the reads of a range of an ordered table's partition keys, or nil. Under ORDER BY … LIMIT on the
// key, the range may be the whole table.
func (s *Scan) byKeyRange(x *eval.Run) *Keys {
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
		if s.sought[c.Name] == nil {
			s.addRange(x, k, c)
		}
		break
	}
	if k.Where != nil && fixed == len(s.Table.PartitionKey) {
		return nil // Keys has declined to read these by key
	}
	if s.addOrder(x, k, fixed); k.Where == nil && k.Order == nil {
		return nil
	}
	return k
}

// addOrder has a read end after the rows of s.Best, if it can have their order. The first columns of the key have one value.
func (s *Scan) addOrder(x *eval.Run, k *Keys, fixed int) {
	if order := s.keyOrder(x, fixed); order != nil && len(k.Values) == 1 {
		if wanted := s.Best.Top.Wanted(x); wanted < math.MaxInt32 {
			k.Order, k.First = order, max(wanted, 1)
		}
	}
}

// addRange adds the scan's bounds on a column to the reads.
func (s *Scan) addRange(x *eval.Run, k *Keys, c *schema.Column) {
	if c.Type.Kind == types.UUID {
		s.addUUIDRange(x, k, c)
		return
	}
	n := len(k.Values)
	_ = s.addRelation(x, k, c, ">", n) || s.addRelation(x, k, c, ">=", n)
	_ = s.addRelation(x, k, c, "<", n) || s.addRelation(x, k, c, "<=", n)
}

// boundsAddresses reports whether the stored range of a bound on an inet has all addresses that meet it in SQL.
func boundsAddresses(op string, bound []byte) bool {
	return op[0] == '<' && len(bound) == net.IPv4len || op[0] == '>' && len(bound) == net.IPv6len
}

// addUUIDRange reads a range of UUIDs. They are stored by version, so it takes a read for each version, whose bounds
// have the bytes before the version. Version 1 is stored by time, and is read whole.
func (s *Scan) addUUIDRange(x *eval.Run, k *Keys, c *schema.Column) {
	const size, versions, versionAt = 16, 16, 6
	bound := func(ops ...string) []byte {
		for _, op := range ops {
			if values, _ := s.valuesOf(x, c, op); len(values) == 1 && len(values[0]) == size {
				return values[0]
			}
		}
		return nil
	}
	from, to := bound(">", ">="), bound("<", "<=")
	if from == nil && to == nil || len(k.Values)*versions > maxPartitions {
		return
	}
	var ranges [][][]byte
	for version := range byte(versions) {
		first, last := make([]byte, size), bytes.Repeat([]byte{0xff}, size)
		first[versionAt], last[versionAt] = version<<4, version<<4|0xf
		// In a keyspace, the reads also have the rows that only CQL's order puts into the range: see unlessCQLDiffers.
		if version != 1 && from != nil && (s.Table.SQL || version <= from[versionAt]>>4) {
			copy(first, from[:versionAt])
		}
		if version != 1 && to != nil && (s.Table.SQL || version >= to[versionAt]>>4) {
			copy(last, to[:versionAt])
		}
		if version == 0 && from == nil && c.Kind == schema.Clustering {
			first = []byte{} // CQL's empty value is before all others
		}
		ranges = append(ranges, [][]byte{first, last})
	}
	k.add(ranges, build.Compare(c.Name, cql.GreaterEq), build.Compare(c.Name, cql.LessEq))
}

// keyOrder returns the ORDER BY of CQL that gives the rows in the order of s.Best, or nil if there is none. The first
// columns of the key have one value.
func (s *Scan) keyOrder(x *eval.Run, fixed int) (terms []cql.Ordering) {
	if s.Best == nil || s.Group != nil || s.Best.Top.Ties != nil || s.Past != nil && s.Past.versions {
		return nil
	}
	key := s.Table.PartitionKey
	if len(s.Table.Statics) == 0 { // else a partition without rows has a row whose clustering columns are NULL
		key = slices.Concat(key, s.Table.Clustering)
	}
	var directions [2][]bool // of the partition key, and of the clustering key
	next := fixed
	for _, o := range s.Best.Order {
		at := -1
		for i, c := range key {
			// A timeuuid may be compared as a uuid, which has another order.
			if s.isColumn(o.By, c) && eval.HasStoredOrder(c.Type) && c.Type.Kind != types.Timeuuid {
				at = i
			}
		}
		if at >= 0 && at < next {
			continue
		}
		if at != next {
			return nil
		}
		// A zero-length value is the least, but a missing one is stored first, also in a descending column.
		if c := key[at]; (o.NullsFirst == o.Desc || c.Desc && c.Position > 0) && s.mayBeNull(x, c) {
			return nil
		}
		part := &directions[key[at].Kind]
		if *part = append(*part, o.Desc != key[at].Desc); (*part)[0] != (*part)[len(*part)-1] {
			return nil
		}
		terms, next = append(terms, cql.Ordering{Column: cql.Ident{Name: key[at].Name}, Desc: o.Desc}), next+1
	}
	return terms
}
