package objectstore

import (
	"encoding/binary"
	"encoding/hex"
	"testing"
	"time"

	"github.com/nodedb/nodedb/vnodes/schema"
)

func TestExpiryIsAtTheMidnightAfterTheDays(t *testing.T) {
	rules, err := schema.ParseLifecycle(`[{"id":"logs","prefix":"logs/","days":3,"upload_days":1},
		{"id":"large","prefix":"logs/é","larger_than":10,"smaller_than":20,"days":1},{"id":"off","disabled":true,"prefix":"logs/è","days":1}]`)
	if err != nil {
		t.Fatal(err)
	}
	b, written := &Bucket{Lifecycle: rules}, time.Date(2026, 1, 15, 10, 30, 0, 0, time.UTC)
	uploadID := hex.EncodeToString(binary.BigEndian.AppendUint64(nil, uint64(written.UnixMicro())))
	for _, c := range []struct {
		Record
		want string
	}{
		{Record{Key: "logs/a", Modified: written}, "logs 01-19"},
		{Record{Key: "logs/a", Modified: written.Truncate(day)}, "logs 01-18"},
		{Record{Key: "logs/è", Modified: written}, "logs 01-19"},
		{Record{Key: "logs/é", Size: 10, Modified: written}, "logs 01-19"},
		{Record{Key: "logs/é", Size: 11, Modified: written}, "large 01-17"},
		{Record{Key: "logs/é", Size: 20, Modified: written}, "logs 01-19"},
		{Record{Key: "logs/a", kind: kindUpload, ID: uploadID, Modified: written.Add(5 * day)}, "logs 01-17"},
		{Record{Key: "logs", Modified: written}, ""},
	} {
		got := ""
		if at, rule := b.Expiry(&c.Record); rule != nil {
			got = rule.ID + at.Format(" 01-02")
		}
		if got != c.want {
			t.Errorf("%s of %d bytes expires by %q, want %q", c.Key, c.Size, got, c.want)
		}
	}
	if b.Lifecycle = rules[1:]; b.commonRulePrefix() != "logs/" {
		t.Errorf("the common prefix is %q", b.commonRulePrefix())
	}
}
