package changefeed

import (
	"encoding/json"
	"strconv"

	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// ConnectSchemas are Kafka Connect's schemas of an event's key, and of the event.
type ConnectSchemas struct {
	Key   json.RawMessage `json:"key"`
	Value json.RawMessage `json:"value"`
}

// connectSchema is a schema as Kafka Connect's JsonConverter reads it.
type connectSchema struct {
	Field      string            `json:"field,omitempty"`
	Type       string            `json:"type"`
	Optional   bool              `json:"optional"`
	Name       string            `json:"name,omitempty"`
	Version    int               `json:"version,omitempty"`
	Parameters map[string]string `json:"parameters,omitempty"`
	Fields     []connectSchema   `json:"fields,omitempty"`
	Items      *connectSchema    `json:"items,omitempty"`
	Keys       *connectSchema    `json:"keys,omitempty"`
	Values     *connectSchema    `json:"values,omitempty"`
}

// as returns the schema as a field of a struct.
func (s connectSchema) as(field string) connectSchema {
	s.Field = field
	return s
}

// logical returns the schema of a type whose name gives a plain type its meaning.
func logical(plain, name string) connectSchema {
	return connectSchema{Type: plain, Name: name, Version: 1}
}

func decimalSchema(scale int) connectSchema {
	s := logical("bytes", "org.apache.kafka.connect.data.Decimal")
	s.Parameters = map[string]string{"scale": strconv.Itoa(scale)}
	return s
}

// sourceSchema describes Source.
var sourceSchema = connectSchema{Field: "source", Type: "struct", Name: "nodedb.Source", Fields: []connectSchema{
	{Field: "connector", Type: "string"}, {Field: "keyspace", Type: "string"}, {Field: "table", Type: "string"},
	{Field: "ts_ms", Type: "int64"}, {Field: "ts_us", Type: "int64"},
	{Field: "txId", Type: "string", Optional: true}, {Field: "snapshot", Type: "boolean"},
	// These are optional, so that the schema remains compatible with records that lack them.
	{Field: "version", Type: "string", Optional: true}, {Field: "name", Type: "string", Optional: true},
	{Field: "db", Type: "string", Optional: true},
}}

// addConnectorFields adds the fields that the source of every Debezium connector has. db is the keyspace, so that db and
// table identify a table, as they do for MySQL.
func (e *encoder) addConnectorFields(release, cluster string) {
	e.source = types.AppendJSONString(append(e.source, `,"version":`...), []byte(release))
	e.source = types.AppendJSONString(append(e.source, `,"name":`...), []byte(cluster))
	e.source = types.AppendJSONString(append(e.source, `,"db":`...), []byte(e.table.Keyspace))
}

// connectSchemas describes the whole rows of a table. Debezium's sinks recognize an event by the suffix .Envelope.
// The names omit the table: the schema is part of a record's key, whose bytes have to survive a rename.
func connectSchemas(t *schema.Table, codecs []*columnCodec) *ConnectSchemas {
	key := connectSchema{Type: "struct", Name: "nodedb.Key"}
	image := connectSchema{Type: "struct", Name: "nodedb.Value", Optional: true}
	for i, c := range t.Columns {
		field := codecs[i].schema
		if i < len(t.Log.KeyNames) {
			field.Optional = false
			key.Fields = append(key.Fields, field.as(t.Log.KeyNames[i]))
		}
		image.Fields = append(image.Fields, field.as(c.Name))
	}
	envelope := connectSchema{Type: "struct", Name: "nodedb.Envelope", Fields: []connectSchema{
		image.as("before"), image.as("after"), sourceSchema,
		{Field: "op", Type: "string"}, {Field: "ts_ms", Type: "int64"},
		{Field: "position", Type: "string", Optional: true}, {Field: "expires_at", Type: "int64", Optional: true},
		{Field: "nulled", Type: "array", Optional: true, Items: &connectSchema{Type: "string"}},
	}}
	var s ConnectSchemas
	s.Key, _ = json.Marshal(key)        // plain values
	s.Value, _ = json.Marshal(envelope) // plain values
	return &s
}
