package dynamodb

import (
	"github.com/nodedb/nodedb/query/formats/attribute"
)

// capacity counts the capacity units that DynamoDB would charge for a request. Nothing is limited by them. A nil capacity
// counts nothing.
type capacity struct {
	byIndex bool
	tables  []*consumed
}

// consumed is DynamoDB's ConsumedCapacity.
type consumed struct {
	TableName string
	units
	Table                  *units            `json:",omitempty"`
	GlobalSecondaryIndexes map[string]*units `json:",omitempty"`
	LocalSecondaryIndexes  map[string]*units `json:",omitempty"`
}

// units has reads and writes apart only in a transaction, as in DynamoDB.
type units struct {
	CapacityUnits                         float64
	ReadCapacityUnits, WriteCapacityUnits float64 `json:",omitempty"`
}

func (u *units) add(o units) {
	u.CapacityUnits += o.CapacityUnits
	u.ReadCapacityUnits += o.ReadCapacityUnits
	u.WriteCapacityUnits += o.WriteCapacityUnits
}

// The bytes that one unit reads and writes.
const (
	readUnitBytes  = 4 << 10
	writeUnitBytes = 1 << 10
)

func newCapacity(parameter *string) (*capacity, error) {
	mode, err := oneOf("ReturnConsumedCapacity", parameter, "NONE", "TOTAL", "INDEXES")
	if err != nil || mode == "NONE" {
		return nil, err
	}
	return &capacity{byIndex: mode == "INDEXES"}, nil
}

func unitsOf(bytes, unit int) float64 { return float64(max(1, (bytes+unit-1)/unit)) }

func (c *capacity) of(t *table) *consumed {
	for _, used := range c.tables {
		if used.TableName == t.name {
			return used
		}
	}
	used := &consumed{TableName: t.name}
	if c.tables = append(c.tables, used); c.byIndex {
		used.Table, used.GlobalSecondaryIndexes, used.LocalSecondaryIndexes = new(units), map[string]*units{}, map[string]*units{}
	}
	return used
}

func (c *capacity) add(s *source, n units) {
	used := c.of(s.t)
	if used.add(n); !c.byIndex {
		return
	}
	if s.index == nil {
		used.Table.add(n)
		return
	}
	indexes := used.GlobalSecondaryIndexes
	if s.index.Local {
		indexes = used.LocalSecondaryIndexes
	}
	if indexes[s.index.Name] == nil {
		indexes[s.index.Name] = new(units)
	}
	indexes[s.index.Name].add(n)
}

// readFactor is the price of a read, relative to a consistent one.
func readFactor(consistent bool) float64 {
	if consistent {
		return 1
	}
	return 0.5
}

// transactionFactor is the price of a read or write in a transaction.
const transactionFactor = 2

func (c *capacity) addRead(s *source, bytes int, factor float64) {
	if c == nil {
		return
	}
	n := units{CapacityUnits: factor * unitsOf(bytes, readUnitBytes)}
	if factor == transactionFactor {
		n.ReadCapacityUnits = n.CapacityUnits
	}
	c.add(s, n)
}

// addWrite counts a write. The item as it was counts only for a role that may read it.
func (c *capacity) addWrite(asker *call, w *write, factor float64) {
	if c == nil {
		return
	}
	before := w.before
	if !asker.mayRead(w.t) {
		before = ""
	}
	price := func(items ...attribute.Value) float64 {
		largest := 0
		for _, item := range items {
			largest = max(largest, attribute.ItemSize(item))
		}
		return unitsOf(largest, writeUnitBytes)
	}
	add := func(s *source, price float64) {
		n := units{CapacityUnits: price}
		if factor == transactionFactor {
			n.WriteCapacityUnits = price
		}
		c.add(s, n)
	}
	add(w.t.own, factor*price(before, w.after))
	for _, x := range w.t.settings.Indexes {
		s := w.t.indexes[x.Name]
		switch old, entry := s.entryOf(before), s.entryOf(w.after); {
		case old == entry:
		case old != "" && entry != "" && !s.sameKey(old, entry):
			add(s, price(old)+price(entry))
		default:
			add(s, price(old, entry))
		}
	}
}

// entryOf returns what an index shows of an item. It is missing if the item is not in the index.
func (s *source) entryOf(item attribute.Value) attribute.Value {
	for i, a := range s.key {
		if _, err := s.keyValue(i, attribute.Member(item, a.Name)); err != nil {
			return ""
		}
	}
	return s.projected.Project(item)
}

func (s *source) sameKey(a, b attribute.Value) bool {
	for _, k := range s.key {
		if attribute.Member(a, k.Name) != attribute.Member(b, k.Name) {
			return false
		}
	}
	return true
}

// single adds the member ConsumedCapacity of a request on one table, and list that of a batch or a transaction.
func (c *capacity) single(o object) object {
	if c == nil {
		return o
	}
	return o.value("ConsumedCapacity", c.tables[0])
}

func (c *capacity) list(o object) object {
	if c == nil {
		return o
	}
	return o.value("ConsumedCapacity", c.tables)
}
