package seriesstore

import (
	"hash/maphash"
	"regexp"
	"slices"
	"strings"
	"sync"
	"weak"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/series/keyfilter"
)

// A search by tags compares two bytes for each series instead of parsing its key: a hash of the tag's value. The hashes
// are made by the first search that needs them, a block at a time. So writes pay nothing, and a search pays at most
// about what the keys would have cost it.

var (
	hashedBlockBits = sizes.Vary("seriesstore.hashedBlockBits", 10, 0)
	hashedBlock     = 1 << hashedBlockBits                          // names
	maxHashedTags   = sizes.Vary("seriesstore.maxHashedTags", 8, 1) // of one list; another one replaces the oldest
	maxWanted       = sizes.Vary("seriesstore.maxWanted", 64, 1)    // values of one term
)

var tagSeed = maphash.MakeSeed()

func hashOfTag(value []byte) uint16 { return uint16(maphash.Bytes(tagSeed, value)) }

// tagHashes keeps the hashes of a list of names until the list is replaced. It does not keep the list alive.
type tagHashes struct {
	mu      sync.Mutex
	first   weak.Pointer[series.Name]
	length  int
	columns []tagColumn
}

// tagColumn has the hashes of one tag.
type tagColumn struct {
	tag    string
	blocks []tagBlock
}

type tagBlock struct {
	once   sync.Once
	hashes []uint16
}

// column REQUIRES: names is not empty, and is never changed.
func (h *tagHashes) column(names []series.Name, tag string) tagColumn {
	first := weak.Make(&names[0])
	h.mu.Lock()
	defer h.mu.Unlock()
	if first != h.first || len(names) != h.length {
		h.first, h.length, h.columns = first, len(names), nil
	}
	if i := slices.IndexFunc(h.columns, func(c tagColumn) bool { return c.tag == tag }); i >= 0 {
		return h.columns[i]
	}
	if len(h.columns) == maxHashedTags {
		h.columns = slices.Delete(h.columns, 0, 1)
	}
	c := tagColumn{tag: strings.Clone(tag), blocks: make([]tagBlock, (len(names)+hashedBlock-1)/hashedBlock)}
	h.columns = append(h.columns, c)
	return c
}

// from returns the hashes from that of name i to the end of its block.
func (c *tagColumn) from(names []series.Name, i int) []uint16 {
	b, start := &c.blocks[i>>hashedBlockBits], i&^(hashedBlock-1)
	b.once.Do(func() {
		b.hashes = make([]uint16, min(hashedBlock, len(names)-start))
		for k := range b.hashes {
			value, _ := keyfilter.Find(names[start+k].Key, c.tag)
			b.hashes[k] = hashOfTag(value)
		}
	})
	return b.hashes[i-start:]
}

// hashedTerm is a term that only the values with some hashes can meet.
type hashedTerm struct {
	tagColumn
	wanted []uint16
}

// hashedNames is a list of names with the terms of one search.
type hashedNames struct {
	names []series.Name
	terms []hashedTerm
}

func (h *tagHashes) search(names []series.Name, keys *keyfilter.Filter) hashedNames {
	s := hashedNames{names: names}
	for _, t := range keys.Terms() {
		if len(names) == 0 || len(s.terms) == maxHashedTags {
			break
		}
		var wanted []uint16
		for _, value := range valuesOf(t) {
			wanted = append(wanted, hashOfTag([]byte(value)))
		}
		if wanted != nil {
			s.terms = append(s.terms, hashedTerm{h.column(names, t.Name), wanted})
		}
	}
	return s
}

// valuesOf lists the values that meet a term, or returns nil. It knows patterns such as a|b\.c and (a|b), which IN
// lists and Grafana's variables become.
func valuesOf(t keyfilter.Term) []string {
	if t.Op == keyfilter.Equal {
		return []string{t.Value}
	}
	pattern := t.Value
	if t.Op != keyfilter.Matches || strings.Count(pattern, "|") >= maxWanted || strings.Contains(pattern, "\uFFFD") {
		return nil // in a pattern, U+FFFD also matches bytes that are not UTF-8
	}
	if strings.HasPrefix(pattern, "(") && strings.HasSuffix(pattern, ")") {
		pattern = pattern[1 : len(pattern)-1]
	}
	values := strings.Split(pattern, "|")
	for i, quoted := range values {
		if values[i] = strings.ReplaceAll(quoted, `\`, ""); regexp.QuoteMeta(values[i]) != quoted {
			return nil
		}
	}
	return values
}

// skip passes the names from i on that the hashes rule out, but not beyond the end of a block.
func (s *hashedNames) skip(i int) int {
	end := min(len(s.names), (i>>hashedBlockBits+1)*hashedBlock)
	for k, agreed := 0, 0; agreed < len(s.terms) && i < end; k = (k + 1) % len(s.terms) {
		t := &s.terms[k]
		hashes := t.from(s.names, i)
		n := 0
		for n < len(hashes) && !slices.Contains(t.wanted, hashes[n]) {
			n++
		}
		if n > 0 {
			i, agreed = i+n, 0
		}
		agreed++
	}
	return i
}
