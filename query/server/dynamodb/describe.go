package dynamodb

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"
	"uuid"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/formats/attribute"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Every role that can log in may see the schema, as in CQL. So descriptions require no permission, except for sizes.

const maxListed = 100 // tables, streams or shards in one response

type listRequest struct {
	ExclusiveStartTableName string
	Limit                   *int
}

func (c *call) listTables(r *listRequest) (any, error) {
	limit, err := limitOf(r.Limit, maxListed)
	if err != nil {
		return nil, err
	}
	names := []string{}
	for _, t := range c.allTables() {
		if t.name > r.ExclusiveStartTableName {
			names = append(names, t.name)
		}
	}
	if len(names) > limit {
		return fields{"TableNames": names[:limit], "LastEvaluatedTableName": names[limit-1]}, nil
	}
	return fields{"TableNames": names}, nil
}

// describeEndpoints names the address that the client has reached.
func (c *call) describeEndpoints(*struct{}) (any, error) {
	return fields{"Endpoints": []fields{{"Address": c.host, "CachePeriodInMinutes": 24 * 60}}}, nil
}

// describeContinuousBackups is for tools such as Terraform, which ask it of every table.
func (c *call) describeContinuousBackups(r *tableRequest) (any, error) {
	_, err := c.table(r.TableName)
	return fields{"ContinuousBackupsDescription": fields{
		"ContinuousBackupsStatus": "DISABLED", "PointInTimeRecoveryDescription": fields{"PointInTimeRecoveryStatus": "DISABLED"},
	}}, err
}

func (c *call) describeTable(r *tableRequest) (any, error) {
	t, err := c.table(r.TableName)
	if err != nil {
		return nil, err
	}
	return fields{"Table": c.describe(t)}, nil
}

func seconds(microseconds int64) float64 { return float64(microseconds/1000) / 1000 }

func describeThroughput(units [2]int64) fields {
	return fields{"ReadCapacityUnits": units[0], "WriteCapacityUnits": units[1], "NumberOfDecreasesToday": 0}
}

// describeUnits adds what unitLimits has set. The defaults are DynamoDB's. Terraform waits until WarmThroughput is active.
func describeUnits(d fields, onDemand, warm [2]int64) {
	d["WarmThroughput"] = fields{"ReadUnitsPerSecond": cmp.Or(warm[0], 12_000), "WriteUnitsPerSecond": cmp.Or(warm[1], 4000), "Status": "ACTIVE"}
	if onDemand != [2]int64{} {
		d["OnDemandThroughput"] = fields{"MaxReadRequestUnits": cmp.Or(onDemand[0], -1), "MaxWriteRequestUnits": cmp.Or(onDemand[1], -1)}
	}
}

func describeKey(key []schema.KeyAttribute) (elements []keyElement) {
	for i, a := range key {
		elements = append(elements, keyElement{a.Name, keyTypes[i]})
	}
	return elements
}

// summary is the part of a table's description that DeleteTable returns.
func (t *table) summary(status string, sizes estimates) fields {
	s := &t.settings
	d := fields{
		"TableName": t.name, "TableArn": t.arn(), "TableId": uuid.UUID(t.ID).String(), "TableStatus": status,
		"ProvisionedThroughput": describeThroughput(s.Throughput), "DeletionProtectionEnabled": s.Protected,
		"BillingModeSummary": fields{"BillingMode": provisioned},
	}
	if s.Throughput[0] == 0 {
		d["BillingModeSummary"] = fields{"BillingMode": payPerRequest, "LastUpdateToPayPerRequestDateTime": seconds(s.Created)}
	}
	if s.Class != "" {
		d["TableClassSummary"] = fields{"TableClass": s.Class}
	}
	sizes.addTo(d, t.own, "TableSizeBytes")
	return d
}

func (c *call) describe(t *table) fields {
	s, sizes := &t.settings, c.estimate(t)
	d := t.summary("ACTIVE", sizes)
	describeUnits(d, s.OnDemand, s.Warm)
	var attributes []attributeDefinition
	for _, a := range s.keyAttributes() {
		attributes = append(attributes, attributeDefinition{&a.Name, &a.Type})
	}
	d["CreationDateTime"], d["KeySchema"], d["AttributeDefinitions"] = seconds(s.Created), describeKey(s.Key), attributes
	lists := map[string][]fields{}
	for _, x := range s.Indexes {
		list := "GlobalSecondaryIndexes"
		if x.Local {
			list = "LocalSecondaryIndexes"
		}
		lists[list] = append(lists[list], c.describeIndex(t.indexes[x.Name], sizes))
		d[list] = lists[list]
	}
	if streams := t.streams(); len(streams) > 0 {
		latest := streams[len(streams)-1]
		if d["LatestStreamArn"], d["LatestStreamLabel"] = latest.arn(), latest.label(); latest.Ended == 0 {
			d["StreamSpecification"] = streamSpecification{true, &latest.View}
		}
	}
	return d
}

func (c *call) describeIndex(s *source, sizes estimates) fields {
	x := s.index
	d := fields{
		"IndexName": x.Name, "IndexArn": s.t.arn() + "/index/" + x.Name, "KeySchema": describeKey(x.Key),
		"Projection": projection{&x.Projection, x.Include},
	}
	if sizes.addTo(d, s, "IndexSizeBytes"); x.Local {
		return d
	}
	describeUnits(d, x.OnDemand, x.Warm)
	if d["ProvisionedThroughput"], d["IndexStatus"] = describeThroughput(x.Throughput), "ACTIVE"; !c.isBuilt(s) {
		d["IndexStatus"], d["Backfilling"] = "CREATING", true
	}
	return d
}

// viewBuilder is a cluster that knows which views its live nodes have built.
type viewBuilder interface {
	BuiltViews() map[vnodes.HostID][]row.StorageID
}

// isBuilt reports whether all live nodes have built an index. One that was created with its table needs no build.
func (s *Service) isBuilt(of *source) bool {
	cluster, ok := s.exec.Cluster().(viewBuilder)
	if _, seen := s.built.Load(of.stored.Storage); seen || !ok || !of.index.Added {
		return true
	}
	for _, built := range cluster.BuiltViews() {
		if !slices.Contains(built, of.stored.Storage) {
			return false
		}
	}
	catalog := s.exec.Catalog()
	for id := range s.built.Range {
		if _, exists := catalog.TableByStorage(id.(row.StorageID)); !exists {
			s.built.Delete(id)
		}
	}
	s.built.Store(of.stored.Storage, true)
	return true
}

// estimates has the number and the bytes of the items in a table and in its indexes. It is nil if they are unknown.
type estimates map[*source][2]float64

func (e estimates) addTo(description fields, s *source, bytesMember string) {
	if e != nil {
		description["ItemCount"], description[bytesMember] = int64(e[s][0]), int64(e[s][1])
	}
}

// estimateTimeout bounds the time that a description waits for its sizes.
const estimateTimeout = time.Second

// estimate reads the first page of a scan, and scales it up by its share of the ring. That is exact for a table of up to
// a page. It returns nil if the role may not read the table, or if the read fails.
func (c *call) estimate(t *table) estimates {
	if !c.mayRead(t) {
		return nil
	}
	ctx, cancel := context.WithTimeout(c.ctx, estimateTimeout)
	defer cancel()
	sums := estimates{}
	count := func(s *source, item attribute.Value) {
		if item != "" {
			sums[s] = [2]float64{sums[s][0] + 1, sums[s][1] + float64(attribute.ItemSize(item))}
		}
	}
	p := pager{source: t.own, level: consistency.LocalOne, limit: math.MaxInt32}
	p.spec.Range = wholeRing
	err := p.read(ctx, c.Service, func(_ *row.Position, item attribute.Value) {
		count(t.own, item)
		for _, x := range t.settings.Indexes {
			count(t.indexes[x.Name], t.indexes[x.Name].entryOf(item))
		}
	})
	if err != nil {
		return nil
	}
	if p.lastKey != "" {
		share := max(float64(p.spec.After.Token)/(1<<64)+0.5, 1e-9)
		for s, sum := range sums {
			sums[s] = [2]float64{sum[0] / share, sum[1] / share}
		}
	}
	return sums
}
