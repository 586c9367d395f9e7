package dynamodb

import (
	"cmp"
	"encoding/json"
	"slices"

	"github.com/nodedb/nodedb/query/cql/build"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/formats/attribute"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Tables are changed by ordinary statements in the client's session, so permissions, guardrails and the audit log apply.

// Limits of a table, as DynamoDB has them.
const (
	maxGlobalIndexes = 20
	maxLocalIndexes  = 5
	maxIncluded      = 100 // NonKeyAttributes of an index
)

// The projection types.
const (
	projectAll  = "ALL"
	projectKeys = "KEYS_ONLY"
	projectSome = "INCLUDE"
)

// The billing modes.
const (
	provisioned   = "PROVISIONED"
	payPerRequest = "PAY_PER_REQUEST"
)

type attributeDefinition struct{ AttributeName, AttributeType *string }

type keyElement struct{ AttributeName, KeyType string }

type throughput struct{ ReadCapacityUnits, WriteCapacityUnits int64 }

type projection struct {
	ProjectionType   *string
	NonKeyAttributes []string `json:",omitempty"`
}

type indexDefinition struct {
	IndexName             string
	KeySchema             []keyElement
	Projection            projection
	ProvisionedThroughput *throughput
	unitLimits
}

// unitLimits are parameters of a table or a global index that are kept only to be described again.
type unitLimits struct {
	OnDemandThroughput *struct{ MaxReadRequestUnits, MaxWriteRequestUnits *int64 }
	WarmThroughput     *struct{ ReadUnitsPerSecond, WriteUnitsPerSecond *int64 }
}

func (u *unitLimits) given() bool { return u.OnDemandThroughput != nil || u.WarmThroughput != nil }

// set changes the units that are given. -1 removes a limit.
func (u *unitLimits) set(onDemand, warm *[2]int64) error {
	var given [4]*int64
	if o := u.OnDemandThroughput; o != nil {
		given[0], given[1] = o.MaxReadRequestUnits, o.MaxWriteRequestUnits
	}
	if w := u.WarmThroughput; w != nil {
		given[2], given[3] = w.ReadUnitsPerSecond, w.WriteUnitsPerSecond
	}
	for i, kept := range []*int64{&onDemand[0], &onDemand[1], &warm[0], &warm[1]} {
		if given[i] == nil {
			continue
		}
		if *given[i] < 1 && (*given[i] != -1 || i > 1) {
			return invalidParameter("The units of OnDemandThroughput and WarmThroughput must be at least 1; -1 removes a limit of the former")
		}
		*kept = max(*given[i], 0)
	}
	return nil
}

// tableOptions are the parameters that CreateTable and UpdateTable share.
type tableOptions struct {
	TableName                 string
	AttributeDefinitions      []attributeDefinition
	BillingMode, TableClass   *string
	ProvisionedThroughput     *throughput
	StreamSpecification       *streamSpecification
	DeletionProtectionEnabled *bool
	SSESpecification          *struct{ Enabled bool }
	unitLimits

	// These are refused.
	GlobalTableSourceArn, GlobalTableSettingsReplicationMode, MultiRegionConsistency *string
	DisassociationProtectionEnabled                                                  bool
	ReplicaUpdates, GlobalTableWitnessUpdates, VectorIndexes, VectorIndexUpdates     []json.RawMessage
}

// refuseOthers refuses the parameters of features that nodedb has in another form.
func (o *tableOptions) refuseOthers() error {
	switch {
	case len(o.ReplicaUpdates) > 0:
		return invalid("ReplicaUpdates is not supported: add a datacenter to the replication of the keyspace %s instead", Keyspace)
	case cmp.Or(o.GlobalTableSourceArn, o.GlobalTableSettingsReplicationMode, o.MultiRegionConsistency) != nil,
		o.DisassociationProtectionEnabled, len(o.GlobalTableWitnessUpdates) > 0:
		return invalid("The parameters of global tables are not supported: add a datacenter to the replication of the keyspace %s instead", Keyspace)
	case len(o.VectorIndexes)+len(o.VectorIndexUpdates) > 0:
		return invalid("Vector indexes are not supported in this API: use a vector column of a CQL table")
	case o.SSESpecification != nil && o.SSESpecification.Enabled:
		return invalid("SSESpecification is not supported: nodedb encrypts whole data directories; see encryption at rest in its manual")
	}
	return nil
}

type createRequest struct {
	tableOptions
	KeySchema                                     []keyElement
	GlobalSecondaryIndexes, LocalSecondaryIndexes []indexDefinition
	Tags                                          []tag
	ResourcePolicy                                *string
}

// transactional is the option of all tables that this API creates.
var transactional = build.Option("transactional_mode", "mixed_reads")

func (c *call) createTable(r *createRequest) (any, error) {
	now := c.exec.Cluster().Timestamp()
	s := &settings{Created: now}
	s.Version, s.Revision = schema.ItemLayoutVersion, now // not 1, so that an ALTER TABLE meant for a deleted table fails
	if err := cmp.Or(checkName("TableName", r.TableName), r.defineKeys(s), r.apply(s), s.addTags(r.Tags)); err != nil {
		return nil, err
	}
	if r.ResourcePolicy != nil {
		return nil, invalid("ResourcePolicy is not supported: give permissions to roles with GRANT")
	}
	options := []cql.Property{transactional}
	if r.StreamSpecification != nil && r.StreamSpecification.StreamEnabled {
		option, err := c.enableStream(nil, s, r.StreamSpecification)
		if err != nil {
			return nil, err
		}
		options = append(options, option...)
	}
	name := storedName(r.TableName)
	if name != r.TableName {
		s.Name = r.TableName
	}
	if err := c.createKeyspace(); err != nil {
		return nil, err
	}
	var key []cql.ColumnDef
	for i, k := range s.Key {
		key = append(key, build.Define([]string{"pk", "sk"}[i], k.ColumnType()))
	}
	item := []cql.ColumnDef{build.Define(schema.ItemColumn, types.JSONType)}
	create := build.CreateTable(fullName(name), key[:1], key[1:], item, append(options, s.option())...)
	err := c.Engine.ChangeSchema(c.ctx, c.session, create)
	if err != nil && failureOf(err).name == inUse {
		return nil, failf(inUse, "Table already exists: %s", r.TableName)
	}
	if err != nil {
		return nil, err
	}
	t := c.stored(name)
	if t == nil {
		return nil, failf(inUse, "Table %s was deleted by another request while it was created", r.TableName)
	}
	return fields{"TableDescription": c.describe(t)}, nil
}

func (c *call) createKeyspace() error {
	if _, exists := c.exec.Catalog().Keyspace(Keyspace); exists {
		return nil
	}
	return c.Engine.ChangeSchema(c.ctx, c.session, build.CreateKeyspace(Keyspace, c.exec.NodesByDatacenter()))
}

// defineKeys sets the keys of the table and of its indexes.
func (r *createRequest) defineKeys(s *settings) error {
	defined, err := parseDefinitions(r.AttributeDefinitions)
	if err != nil {
		return err
	}
	if s.Key, err = defined.key(r.KeySchema); err != nil {
		return err
	}
	for i, x := range slices.Concat(r.GlobalSecondaryIndexes, r.LocalSecondaryIndexes) {
		if s.index(x.IndexName) != nil {
			return invalidParameter("Duplicate index name: %s", x.IndexName)
		}
		if err := s.addIndex(&x, defined, i >= len(r.GlobalSecondaryIndexes)); err != nil {
			return err
		}
	}
	if len(s.keyAttributes()) < len(defined) {
		return invalidParameter("Some AttributeDefinitions are not used in the KeySchema of the table or of an index")
	}
	return nil
}

// definitions has the types of attributes, by name.
type definitions map[string]string

func checkKeyName(name string) error {
	return cmp.Or(checkLength("AttributeName", len(name), 1, maxNameBytes), attribute.CheckName(name))
}

func parseDefinitions(list []attributeDefinition) (definitions, error) {
	if list == nil {
		return nil, missing("AttributeDefinitions")
	}
	defined := definitions{}
	for _, d := range list {
		if d.AttributeName == nil {
			return nil, missing("AttributeName")
		}
		name := *d.AttributeName
		typeName, err := required("AttributeType", d.AttributeType, "B", "N", "S")
		if err = cmp.Or(checkKeyName(name), err); err != nil {
			return nil, err
		}
		if defined[name] != "" {
			return nil, invalidParameter("Duplicate AttributeName in AttributeDefinitions: %s", name)
		}
		defined[name] = typeName
	}
	return defined, nil
}

func (d definitions) key(elements []keyElement) (key []schema.KeyAttribute, _ error) {
	if len(elements) < 1 || len(elements) > 2 {
		return nil, invalid("Invalid KeySchema: it must have 1 or 2 elements, but has %d", len(elements))
	}
	for i, e := range elements {
		switch err := checkKeyName(e.AttributeName); {
		case err != nil:
			return nil, err
		case e.KeyType != keyTypes[i]:
			return nil, invalid("Invalid KeySchema: the first element must have the KeyType HASH, and a second one RANGE")
		case i == 1 && e.AttributeName == key[0].Name:
			return nil, invalid("Invalid KeySchema: the hash key and the range key have the same name")
		case d[e.AttributeName] == "":
			return nil, invalidParameter("The key attribute %s is not defined in AttributeDefinitions", e.AttributeName)
		}
		key = append(key, schema.KeyAttribute{Name: e.AttributeName, Type: d[e.AttributeName]})
	}
	return key, nil
}

var keyTypes = [2]string{"HASH", "RANGE"}

func (s *settings) addIndex(d *indexDefinition, defined definitions, local bool) (err error) {
	x := schema.ItemIndex{Name: d.IndexName, Local: local, Include: d.Projection.NonKeyAttributes}
	var errs [3]error
	x.Key, errs[0] = defined.key(d.KeySchema)
	x.Projection, errs[1] = d.Projection.parse()
	x.Throughput, errs[2] = d.ProvisionedThroughput.parse()
	if err := cmp.Or(checkName("IndexName", x.Name), cmp.Or(errs[:]...), d.set(&x.OnDemand, &x.Warm)); err != nil {
		return err
	}
	alike := len(slices.DeleteFunc(slices.Clone(s.Indexes), func(o schema.ItemIndex) bool { return o.Local != local }))
	switch {
	case local && (len(s.Key) < 2 || len(x.Key) < 2):
		return invalidParameter("The local secondary index %s and its table must both have a range key", x.Name)
	case local && x.Key[0] != s.Key[0]:
		return invalidParameter("The local secondary index %s must have the same hash key as its table", x.Name)
	case local && alike == maxLocalIndexes, !local && alike == maxGlobalIndexes:
		return invalidParameter("A table may have %d global and %d local secondary indexes at most", maxGlobalIndexes, maxLocalIndexes)
	}
	s.Indexes = append(s.Indexes, x)
	return nil
}

func (p *projection) parse() (string, error) {
	kind, err := required("ProjectionType", p.ProjectionType, projectAll, projectKeys, projectSome)
	switch names := p.NonKeyAttributes; {
	case err != nil:
		return "", err
	case (kind == projectSome) != (names != nil):
		return "", invalidParameter("NonKeyAttributes must be specified if the ProjectionType is INCLUDE, and only then")
	case names == nil:
		return kind, nil
	case len(slices.Compact(slices.Sorted(slices.Values(names)))) < len(names):
		return "", invalidParameter("Duplicate value in NonKeyAttributes")
	}
	for _, name := range p.NonKeyAttributes {
		err = cmp.Or(err, checkKeyName(name))
	}
	return kind, cmp.Or(err, checkLength("NonKeyAttributes", len(p.NonKeyAttributes), 1, maxIncluded))
}

func (t *throughput) parse() (units [2]int64, _ error) {
	if t == nil {
		return units, nil
	}
	if t.ReadCapacityUnits < 1 || t.WriteCapacityUnits < 1 {
		return units, invalidParameter("provisionedThroughput requires ReadCapacityUnits and WriteCapacityUnits of at least 1")
	}
	return [2]int64{t.ReadCapacityUnits, t.WriteCapacityUnits}, nil
}

// apply sets what is kept only to be described again, and the deletion protection.
func (o *tableOptions) apply(s *settings) (err error) {
	mode, err := oneOf("BillingMode", o.BillingMode, provisioned, payPerRequest)
	isNew := s.Revision == s.Created
	if o.BillingMode == nil && !isNew && s.Throughput[0] == 0 {
		mode = payPerRequest
	}
	switch err = cmp.Or(err, o.refuseOthers(), o.set(&s.OnDemand, &s.Warm)); {
	case err != nil:
		return err
	case mode == payPerRequest && o.ProvisionedThroughput != nil:
		return invalidParameter("ProvisionedThroughput cannot be specified when BillingMode is %s", payPerRequest)
	case mode == provisioned && o.ProvisionedThroughput == nil && s.Throughput[0] == 0:
		return invalidParameter("ProvisionedThroughput must be specified when BillingMode is %s", provisioned)
	case mode == payPerRequest || o.ProvisionedThroughput != nil:
		if s.Throughput, err = o.ProvisionedThroughput.parse(); err != nil {
			return err
		}
	}
	if o.DeletionProtectionEnabled != nil {
		s.Protected = *o.DeletionProtectionEnabled
	}
	if o.TableClass != nil {
		s.Class, err = oneOf("TableClass", o.TableClass, "STANDARD", "STANDARD_INFREQUENT_ACCESS")
	}
	return err
}

type tableRequest struct{ TableName string }

func (c *call) deleteTable(r *tableRequest) (any, error) {
	t, err := c.table(r.TableName)
	if err != nil {
		return nil, err
	}
	if t.settings.Protected {
		return nil, invalid("Table %s is protected against deletion: disable DeletionProtectionEnabled with UpdateTable first", t.name)
	}
	drop := &cql.DropTable{Table: fullName(t.Name)}
	if c.Engine.AllowBuilt(c.ctx, c.session, drop) == nil { // else ChangeSchema refuses it, and audits that
		if err := c.Engine.CheckDrop(c.ctx, t.Table); err != nil {
			return nil, err
		}
	}
	description := t.summary("DELETING", c.estimate(t))
	if err := c.Engine.ChangeSchema(c.ctx, c.session, drop); err != nil {
		c.plan.Tables = append(c.plan.Tables, t.Table) // for unlessDropped
		return nil, err
	}
	return fields{"TableDescription": description}, nil
}
