package dynamodb

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/query/cql/build"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/schema"
)

const (
	// maxAlterAttempts bounds how often a change of settings is tried after other changes have won, alterPause apart.
	maxAlterAttempts = 100
	alterPause       = 10 * time.Millisecond
)

// alter changes a table's settings. change edits a copy of them, and may return further options of ALTER TABLE. It runs
// again if another request has changed the table first.
func (c *call) alter(name string, change func(t *table, s *settings) (options []cql.Property, _ error)) error {
	for range maxAlterAttempts {
		t, err := c.table(name)
		if err != nil {
			return err
		}
		s := parseSettings(t.Table)
		s.Revision++
		options, err := change(t, &s)
		if err != nil {
			return err
		}
		err = c.Engine.ChangeSchema(c.ctx, c.session, build.SetOptions(fullName(t.Name), append(options, s.option())...))
		if dberr.Of(err).Reason != dberr.AlteredConcurrently {
			c.plan.Tables = append(c.plan.Tables, t.Table) // for unlessDropped
			return err
		}
		if err := clock.Sleep(c.ctx, alterPause); err != nil {
			return err
		}
	}
	return failf(inUse, "Table %s is being changed by other requests; try again", name)
}

type indexUpdate struct{ Create, Update, Delete *indexDefinition }

type updateRequest struct {
	tableOptions
	GlobalSecondaryIndexUpdates []indexUpdate
}

func (c *call) updateTable(r *updateRequest) (any, error) {
	err := c.alter(r.TableName, func(t *table, s *settings) ([]cql.Property, error) {
		if err := cmp.Or(r.check(), r.apply(s)); err != nil {
			return nil, err
		}
		for _, u := range r.GlobalSecondaryIndexUpdates {
			if err := u.apply(s, r.AttributeDefinitions); err != nil {
				return nil, err
			}
		}
		switch spec := r.StreamSpecification; {
		case spec == nil:
			return nil, nil
		case spec.StreamEnabled:
			return c.enableStream(t, s, spec)
		}
		return nil, c.disableStream(t, s)
	})
	if err != nil {
		return nil, err
	}
	t, err := c.table(r.TableName)
	if err != nil {
		return nil, err
	}
	return fields{"TableDescription": c.describe(t)}, nil
}

func (r *updateRequest) check() error {
	rebuilds := 0
	for _, u := range r.GlobalSecondaryIndexUpdates {
		if len(slices.DeleteFunc([]*indexDefinition{u.Create, u.Update, u.Delete}, func(d *indexDefinition) bool { return d == nil })) != 1 {
			return invalidParameter("Each GlobalSecondaryIndexUpdate must have exactly one of Create, Update and Delete")
		}
		if u.Update == nil {
			rebuilds++
		}
	}
	switch err := r.refuseOthers(); {
	case err != nil:
		return err
	case rebuilds > 1:
		return failf(limitExceeded, "One UpdateTable can create or delete only one index")
	case len(r.GlobalSecondaryIndexUpdates) == 0 && r.BillingMode == nil && r.ProvisionedThroughput == nil && r.TableClass == nil &&
		r.StreamSpecification == nil && r.DeletionProtectionEnabled == nil && r.SSESpecification == nil && !r.given():
		return invalid("UpdateTable requires at least one of BillingMode, ProvisionedThroughput, GlobalSecondaryIndexUpdates, " +
			"StreamSpecification, DeletionProtectionEnabled, TableClass, OnDemandThroughput and WarmThroughput")
	}
	return nil
}

func (u *indexUpdate) apply(s *settings, given []attributeDefinition) (err error) {
	name := cmp.Or(u.Create, u.Update, u.Delete).IndexName
	switch x := s.index(name); {
	case u.Create != nil && x != nil:
		return invalidParameter("Index with name %s already exists", name)
	case u.Create != nil:
		return s.createIndex(u.Create, given)
	case x == nil || x.Local:
		return failf(notFound, "Requested resource not found: the table has no global secondary index %.255s", name)
	case u.Update != nil:
		if u.Update.ProvisionedThroughput != nil || !u.Update.given() {
			x.Throughput, err = u.Update.ProvisionedThroughput.parse()
		}
		return cmp.Or(err, u.Update.set(&x.OnDemand, &x.Warm))
	default:
		s.Indexes = slices.DeleteFunc(s.Indexes, func(x schema.ItemIndex) bool { return x.Name == name })
	}
	return err
}

func (s *settings) createIndex(d *indexDefinition, given []attributeDefinition) error {
	defined, err := parseDefinitions(given)
	if err != nil {
		return err
	}
	for _, a := range s.keyAttributes() {
		if now := defined[a.Name]; now != "" && now != a.Type {
			return invalidParameter("Attributes cannot be redefined: %s has the type %s in a key already", a.Name, a.Type)
		}
	}
	if err := s.addIndex(d, defined, false); err != nil {
		return err
	}
	s.Indexes[len(s.Indexes)-1].Added = true
	return nil
}

type ttlSpecification struct {
	AttributeName *string
	Enabled       *bool
}

type ttlRequest struct {
	TableName               string
	TimeToLiveSpecification ttlSpecification
}

func (c *call) updateTimeToLive(r *ttlRequest) (any, error) {
	spec := r.TimeToLiveSpecification
	switch {
	case spec.AttributeName == nil:
		return nil, missing("AttributeName")
	case spec.Enabled == nil:
		return nil, missing("Enabled")
	}
	name, enable := *spec.AttributeName, *spec.Enabled
	err := c.alter(r.TableName, func(t *table, s *settings) ([]cql.Property, error) {
		switch err := checkKeyName(name); {
		case err != nil:
			return nil, err
		case enable && s.TTL != "":
			return nil, invalid("TimeToLive is already enabled")
		case enable && !t.Transactional():
			return nil, t.notTransactional("TimeToLive")
		case enable:
			s.TTL = name
		case s.TTL == "":
			return nil, invalid("TimeToLive is already disabled")
		case s.TTL != name:
			return nil, invalid("TimeToLive is active on a different AttributeName: current AttributeName is %s", s.TTL)
		default:
			s.TTL = ""
		}
		return nil, nil
	})
	return fields{"TimeToLiveSpecification": spec}, err
}

func (c *call) describeTimeToLive(r *tableRequest) (any, error) {
	t, err := c.table(r.TableName)
	if err != nil {
		return nil, err
	}
	description := fields{"TimeToLiveStatus": "DISABLED"}
	if t.settings.TTL != "" {
		description = fields{"TimeToLiveStatus": "ENABLED", "AttributeName": t.settings.TTL}
	}
	return fields{"TimeToLiveDescription": description}, nil
}

// Limits of tags, as DynamoDB has them. Lengths are in characters.
const (
	maxTags     = 50
	maxTagKey   = 128
	maxTagValue = 256
)

type tag struct {
	Key   string
	Value *string
}

type tagRequest struct {
	ResourceArn string
	Tags        []tag
	TagKeys     []string
}

func (s *settings) addTags(tags []tag) error {
	refused := func(r rune) bool {
		return !unicode.In(r, unicode.L, unicode.N, unicode.Z) && !strings.ContainsRune("+-=._:/@", r)
	}
	if s.Tags == nil {
		s.Tags = map[string]string{}
	}
	for _, t := range tags {
		if t.Value == nil {
			return missing("Value")
		}
		key, value := utf8.RuneCountInString(t.Key), utf8.RuneCountInString(*t.Value)
		if err := cmp.Or(checkLength("Key", key, 1, maxTagKey), checkLength("Value", value, 0, maxTagValue)); err != nil {
			return err
		}
		if strings.ContainsFunc(t.Key+*t.Value, refused) {
			return invalid("The tag %q may have only letters, digits, spaces and + - = . _ : / @ in its key and value", t.Key)
		}
		if s.Tags[t.Key] = *t.Value; len(s.Tags) > maxTags {
			return invalid("A table may have %d tags at most", maxTags)
		}
	}
	return nil
}

func (r *tagRequest) tableName() (string, error) {
	name, rest, ok := parseARN(r.ResourceArn)
	if !ok || rest != "" {
		return "", invalid("Invalid ResourceArn %.300q: only the ARNs of tables have tags", r.ResourceArn)
	}
	return name, nil
}

func (c *call) tagResource(r *tagRequest) (any, error) {
	name, err := r.tableName()
	if err = cmp.Or(err, checkLength("Tags", len(r.Tags), 1, maxTags)); err != nil {
		return nil, err
	}
	return nil, c.alter(name, func(_ *table, s *settings) ([]cql.Property, error) { return nil, s.addTags(r.Tags) })
}

func (c *call) untagResource(r *tagRequest) (any, error) {
	name, err := r.tableName()
	if err = cmp.Or(err, checkLength("TagKeys", len(r.TagKeys), 1, maxTags)); err != nil {
		return nil, err
	}
	return nil, c.alter(name, func(_ *table, s *settings) ([]cql.Property, error) {
		for _, key := range r.TagKeys {
			delete(s.Tags, key)
		}
		return nil, nil
	})
}

func (c *call) listTagsOfResource(r *tagRequest) (any, error) {
	name, err := r.tableName()
	if err != nil {
		return nil, err
	}
	t, err := c.table(name)
	if err != nil {
		return nil, err
	}
	tags := []tag{}
	for _, key := range slices.Sorted(maps.Keys(t.settings.Tags)) {
		tags = append(tags, tag{key, new(t.settings.Tags[key])})
	}
	return fields{"Tags": tags}, nil
}
