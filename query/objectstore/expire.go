package objectstore

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// This file applies a bucket's lifecycle rules. As in S3, they take effect at midnight UTC. So a shard's objects are
// read once a day, and after the rules have changed. An expired object is deleted like any other.

const day = 24 * time.Hour

// daysAfter returns the first midnight that is some days after a time.
func daysAfter(t time.Time, days int) time.Time {
	return t.Add(time.Duration(days+1)*day - 1).Truncate(day)
}

// Expiry returns when the rules delete an object or abort a multipart upload, and the rule that does. It returns no rule
// if none selects the record.
func (b *Bucket) Expiry(r *Record) (at time.Time, by *schema.LifecycleRule) {
	for i := range b.Lifecycle {
		rule := &b.Lifecycle[i]
		due := rule.Date
		switch {
		case rule.Disabled || !strings.HasPrefix(r.Key, rule.Prefix):
			continue
		case rule.LargerThan != nil && r.Size <= *rule.LargerThan, rule.SmallerThan != nil && r.Size >= *rule.SmallerThan:
			continue
		case r.kind == kindUpload && rule.UploadDays > 0:
			due = daysAfter(r.Initiated(), rule.UploadDays)
		case r.kind == kindUpload:
			continue
		case rule.Days > 0:
			due = daysAfter(r.Modified, rule.Days)
		}
		if !due.IsZero() && (by == nil || due.Before(at)) {
			at, by = due, rule
		}
	}
	return at, by
}

// DueRule returns the rule that would delete a record at once if it were written again, or nil. column returns its values.
func (b *Bucket) DueRule(column func(name string) []byte) *schema.LifecycleRule {
	size, modified := column("size"), column("modified")
	if string(column("kind")) != kindObject || len(size) == 0 || len(modified) == 0 {
		return nil
	}
	at, rule := b.Expiry(&Record{Key: string(column("key")), Size: types.Integer(size), Modified: time.UnixMilli(types.Integer(modified))})
	if at.After(b.store.now()) {
		return nil
	}
	return rule
}

// expiryPass is a complete application of the rules to a shard.
type expiryPass struct {
	epoch uint64 // of the table
	day   time.Time
}

type shardID struct {
	table [16]byte
	shard int
}

// errRulesChanged ends a pass. The next collection begins another.
var errRulesChanged = errors.New("the bucket's lifecycle rules have changed")

// expire applies the rules to a shard, unless this node has done so today. Only the collector calls it.
func (b *Bucket) expire(ctx context.Context, shard int) error {
	if b.Lifecycle == nil {
		return nil
	}
	now, id := time.UnixMicro(b.store.opts.Steady()).UTC(), shardID{b.Table.ID, shard}
	pass := expiryPass{b.Table.Epoch, now.Truncate(day)}
	if b.store.passes[id] == pass {
		return nil
	}
	for _, kind := range []string{kindUpload, kindObject} {
		err := b.expireRecords(ctx, b.scan(shard, kind, scanListed, b.commonRulePrefix(), ""), now)
		if errors.Is(err, errRulesChanged) {
			return nil
		}
		if err != nil {
			return err
		}
	}
	b.store.passes[id] = pass
	return nil
}

// commonRulePrefix returns a prefix of all keys that the rules select.
func (b *Bucket) commonRulePrefix() string {
	prefix := []rune(b.Lifecycle[0].Prefix)
	for _, rule := range b.Lifecycle {
		for !strings.HasPrefix(rule.Prefix, string(prefix)) {
			prefix = prefix[:len(prefix)-1]
		}
	}
	return string(prefix)
}

func (b *Bucket) expireRecords(ctx context.Context, c *cursor, now time.Time) error {
	isDue := func(r *Record) bool {
		at, rule := b.Expiry(r)
		return rule != nil && !at.After(now)
	}
	for {
		listed, err := c.next(ctx)
		if listed == nil {
			return err
		}
		if !isDue(listed) {
			continue
		}
		r, err := b.read(ctx, listed) // a client may have written the key since the listing
		if errors.Is(err, ErrDamaged) || err == nil && (r == nil || !isDue(r)) {
			continue
		}
		if err == nil {
			err = b.remove(ctx, r)
		}
		if err != nil {
			return err
		}
	}
}

// remove deletes an object or aborts an upload, unless it was written since it was read.
func (b *Bucket) remove(ctx context.Context, r *Record) error {
	now, ok := b.store.exec.Catalog().Table(b.Table.Keyspace, b.Table.Name)
	if !ok || now.Options.Restoring() || now.Options.Option(schema.OptionLifecycle) != b.Table.Options.Option(schema.OptionLifecycle) {
		return errRulesChanged
	}
	if r.kind == kindUpload {
		return b.abandon(ctx, r)
	}
	applied, err := b.apply(ctx, append(b.discard(r.Key, r.Parts), r.delete().when(ifVersion, r.version))...)
	if applied {
		b.store.expired.Inc()
	}
	return err
}
