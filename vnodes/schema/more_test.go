package schema

import (
	"crypto/sha256"
	"fmt"
	"reflect"
	"testing"
)

// TestMoreBytes holds the bytes of version 4 of changes and 5 of catalogs, and that a catalog without such things has its older bytes again.
func TestMoreBytes(t *testing.T) {
	before := apply(t, Empty(), simple("ks"))
	made := table(pk("k", "int"), reg("v", "int"))
	one := []byte{0, 0, 0, 1}
	made.More = More{Compact: true, Rules: []ColumnRules{{Column: "v", Rules: Rules{&Mask{"mask_replace", []MaskArg{{"int", "1", one}}}, []Check{{"", ">", "1", one, ""}}}}}}
	view := View{PartitionKey: []string{"v"}, Clustering: []string{"k"}, Desc: []bool{true}, Where: []Condition{{[]string{"v"}, NotNull, "", nil}, {[]string{"k"}, ">", "1", [][][]byte{{one}}}}}
	f := More{Function: Function{Name: "f", Args: []string{"int"}, ArgNames: []string{"a"}, Returns: "int", Language: "javascript", Body: "return a"}}
	c, all := before, []byte(nil)
	for _, ch := range []Change{
		made, with(Change{Op: CreateView, Keyspace: "ks", Name: "by_v", More: More{Base: "t", View: view}}, "comment", "c", "gc_grace_seconds", "1"), {Op: CreateFunction, Keyspace: "ks", Name: "f", More: f},
		{Op: DropView, Keyspace: "ks", Name: "by_v"}, {Op: DropTable, Keyspace: "ks", Name: "t"}, {Op: DropFunction, Keyspace: "ks", Name: "f", More: f},
	} {
		read, err := DecodeChange(ch.Append(nil))
		if err != nil || !reflect.DeepEqual(read.More, ch.More) {
			t.Fatalf("%+v came back as %+v, %v", ch, read, err)
		}
		next := apply(t, c, *read)
		if c, err = DecodeCatalog(next.Append(nil)); err != nil || c.Digest != next.Digest || c.Size() != len(c.Append(nil)) {
			t.Fatalf("the catalog after %+v: %v", ch, err)
		}
		all = c.Append(ch.Append(all))
	}
	if c.version() != before.version() {
		t.Errorf("version %d without any of it", c.version())
	}
	if sum := fmt.Sprintf("%x", sha256.Sum256(all)); sum != "0a11757f0e6d54e351bddd1d75837c44b01cc1f4182f49b814ac4640cb5da9d9" {
		t.Errorf("stored bytes have changed, to %s: that takes a new version", sum)
	}
}
