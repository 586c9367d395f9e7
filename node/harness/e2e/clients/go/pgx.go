//go:build pgx

package main

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"reflect"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"
)

var (
	ctx   = context.Background()
	conn  *pgx.Conn
	types = pgtype.NewMap()
)

func connect(j *job) (err error) {
	conn, err = pgx.Connect(ctx, "postgres://ann@"+net.JoinHostPort(j.Host, strconv.Itoa(j.Port))+"/store?sslmode=disable")
	return err
}

func (j *job) insert() string {
	markers := make([]string, len(j.Columns))
	for i := range markers {
		markers[i] = fmt.Sprint("$", i+1)
	}
	return j.Statement + "(" + strings.Join(markers, ", ") + ")"
}

func singly(mode pgx.QueryExecMode) func(*job) error {
	return func(j *job) error {
		return inTurn(j.values(), func(row []any) error {
			_, err := conn.Exec(ctx, j.insert(), append([]any{mode}, row...)...)
			return err
		})
	}
}

var write = ways{
	"Exec binary":     singly(pgx.QueryExecModeCacheStatement),
	"Exec text":       singly(pgx.QueryExecModeExec),
	"simple protocol": singly(pgx.QueryExecModeSimpleProtocol),
	"pipeline":        pipeline,
	"SendBatch": func(j *job) error {
		var batch pgx.Batch
		for _, row := range j.values() {
			batch.Queue(j.insert(), row...)
		}
		return conn.SendBatch(ctx, &batch).Close()
	},
	"COPY binary": func(j *job) error {
		var names []string
		for _, c := range j.Columns {
			names = append(names, c.Name)
		}
		_, err := conn.CopyFrom(ctx, pgx.Identifier{j.Table}, names, pgx.CopyFromRows(j.values()))
		return err
	},
	"COPY text": func(j *job) error {
		_, err := conn.PgConn().CopyFrom(ctx, strings.NewReader(strings.Join(j.Texts, "")), "COPY "+j.Table+" FROM STDIN")
		return err
	},
}

// pipeline sends each row as a transaction of its own, before it reads any result.
func pipeline(j *job) error {
	insert, err := conn.Prepare(ctx, "insert", j.insert())
	if err != nil {
		return err
	}
	p := conn.PgConn().StartPipeline(ctx)
	for _, row := range j.values() {
		var b pgx.ExtendedQueryBuilder
		if err := b.Build(types, insert, row); err != nil {
			return errors.Join(err, p.Close())
		}
		p.SendQueryPrepared(insert.Name, b.ParamValues, b.ParamFormats, nil)
		p.SendPipelineSync()
	}
	return errors.Join(p.Flush(), p.Close())
}

var read = ways{
	"Query binary": func(j *job) error { return query(j, j.query(), j.Run) },
	"Query text":   func(j *job) error { return query(j, j.query(), pgx.QueryExecModeExec, j.Run) },
}

var first ways

func (j *job) query() string { return strings.Replace(j.Statement, "?", "$1", 1) }

func query(j *job, statement string, args ...any) error {
	rows, err := conn.Query(ctx, statement, args...)
	if err != nil {
		return err
	}
	defer rows.Close()
	for rows.Next() {
		values, err := rows.Values()
		if err != nil {
			return err
		}
		row := map[string]any{}
		for i, field := range rows.FieldDescriptions() {
			row[field.Name] = fromDriver(j.typeOf(field.Name), values[i])
		}
		j.report(row)
	}
	return rows.Err()
}

// scalars are the Go types of PostgreSQL's types.
var scalars = map[string]any{
	"text": "", "varchar": "", "json": "", "jsonb": "", "int": int32(0), "int2": int16(0), "int4": int32(0), "int8": int64(0),
	"float4": float32(0), "float8": 0.0, "bool": false, "numeric": pgtype.Numeric{}, "uuid": pgtype.UUID{}, "inet": netip.Addr{},
	"date": pgtype.Date{}, "time": pgtype.Time{}, "timestamp": pgtype.Timestamp{}, "timestamptz": pgtype.Timestamptz{},
	"interval": pgtype.Interval{},
}

func oidOf(t *valueType) uint32 {
	if known, ok := types.TypeForName(t.Kind); ok {
		return known.OID
	}
	return pgtype.Int4OID // int
}

func toDriver(t *valueType, value any) any {
	switch v := value.(type) {
	case []any:
		element := reflect.TypeOf(scalars[t.Of[0].Kind])
		array := reflect.MakeSlice(reflect.SliceOf(reflect.PointerTo(element)), len(v), len(v))
		for i := range v {
			if v[i] != nil {
				array.Index(i).Set(reflect.New(element))
				array.Index(i).Elem().Set(reflect.ValueOf(toDriver(t.Of[0], v[i])))
			}
		}
		return array.Interface()
	case string:
		if t.Kind == "bytea" {
			return must(hex.DecodeString(v))
		}
		target := reflect.New(reflect.TypeOf(scalars[t.Kind]))
		return must(target, types.Scan(oidOf(t), pgx.TextFormatCode, []byte(v), target.Interface())).Elem().Interface()
	}
	return nil
}

func fromDriver(t *valueType, value any) any {
	switch v := value.(type) {
	case nil:
		return nil
	case []byte:
		return hex.EncodeToString(v)
	case netip.Prefix:
		return v.Addr().String()
	case []any:
		for i := range v {
			v[i] = fromDriver(t.Of[0], v[i])
		}
		return v
	}
	return string(must(types.Encode(oidOf(t), pgx.TextFormatCode, value, []byte{})))
}
