package schema

import (
	"reflect"
	"slices"
	"strings"
	"testing"
)

// What nodes understand that know schema changes up to version 6. These lists never grow: a later operation, option or
// field needs a later Change.Version, by which the metadata log holds it back until all nodes are upgraded.
var (
	optionsOfVersion6 = strings.Fields(`additional_write_policy allow_auto_snapshot bloom_filter_fp_chance caching cdc comment
		compaction compression crc_check_chance default_time_to_live extensions gc_grace_seconds incremental_backups
		max_index_interval memory memtable memtable_flush_period_in_ms min_index_interval read_repair replicated
		column_blocks speculative_retry`)
	fieldsOfVersion6 = map[reflect.Type]string{
		reflect.TypeFor[Change]():    "Op IfExists IfColumn Keyspace Name ID Class Replication Durable Columns Dropped Renamed Options Index Role Owner More",
		reflect.TypeFor[ColumnDef](): "Name Type Kind Position Desc",
		reflect.TypeFor[IndexDef]():  "Name Column Target Using Options",
		reflect.TypeFor[RoleDef]():   "Hash Login Superuser Member Resource Permissions",
		reflect.TypeFor[Function]():  "Name Args Returns ArgNames CalledOnNull Language Body Aggregate State Final StateType InitialText Initial",
		reflect.TypeFor[More]():      "Base View Function Replace Compact Rules SetMask SetChecks",
	}
)

// laterFields has, for each field that was added since, a change that uses it.
var laterFields = map[string]*Change{
	"More.Factors":     {Op: AlterKeyspace, More: More{Factors: FactorsAutomatic}},
	"Function.Combine": {Op: CreateFunction, More: More{Function: Function{Combine: "plus"}}},
	"More.Properties":  {Op: SetProperties, More: More{Properties: []Property{{}}}},
	"More.Spans":       {Op: AlterTable, More: More{Spans: &SpanChange{}}},
	"More.Draft":       {Op: ChangeDraft, More: More{Draft: &DraftChange{}}},
	"More.Companions":  {Op: AlterTable, More: More{Companions: true}},
	"More.Sorted":      {Op: CreateIndex, More: More{Sorted: true}},
	"More.KeyOrder":    {Op: CreateTable, More: More{KeyOrder: true}},
	"More.Drop":        {Op: AlterTable, More: More{Drop: &Drop{}}},
	"More.Expiry":      {Op: AlterTable, More: More{Expiry: &Expiry{}}},
	"More.Log":         {Op: AlterTable, More: More{Log: &LogChange{}}},
	"More.Recovery":    {Op: AlterKeyspace, More: More{Recovery: &RecoveryChange{}}},
	"More.SQL":         {Op: CreateTable, More: More{SQL: &SQLChange{}}},
	"More.Txn":         {Op: AlterTable, More: More{Txn: &TxnChange{}}},

	"RoleDef.SQL":        {Op: Grant, Role: RoleDef{SQL: true}},
	"RoleDef.EndToken":   {Op: AlterRole, Role: RoleDef{EndToken: &TokenEnd{}}},
	"RoleDef.AddKeys":    {Op: AlterRole, Role: RoleDef{AddKeys: []int64{1}}},
	"RoleDef.RevokeKeys": {Op: AlterRole, Role: RoleDef{RevokeKeys: []int64{1}}},
}

func TestNewSchemaFeaturesHaveANewVersion(t *testing.T) {
	later := map[string]*Change{}
	for name := range options {
		if !slices.Contains(optionsOfVersion6, name) {
			later["option "+name] = &Change{Op: CreateTable, Options: map[string]string{name: "x"}}
		}
	}
	for op := DropSQLView + 1; op != 0; op++ {
		if ch, err := DecodeChange((&Change{Op: op}).Append(nil)); err == nil {
			later["an operation after DropSQLView"] = ch
		}
	}
	for typ, known := range fieldsOfVersion6 {
		for field := range typ.Fields() {
			if name := typ.Name() + "." + field.Name; !slices.Contains(strings.Fields(known), field.Name) {
				later[name] = laterFields[name]
			}
		}
	}
	for name, ch := range later {
		if ch == nil {
			t.Errorf("%s is new: add a change that uses it to laterFields", name)
		} else if ch.Version() <= 6 {
			t.Errorf("%s is new, but Change.Version gives %d: older nodes would get the change and stop", name, ch.Version())
		}
	}
}
